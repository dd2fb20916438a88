import { signal } from '@preact/signals';

/** A failed call, with etcd's text. */
export class ApiError extends Error {}

/** The member did not respond at all. */
export class UnreachableError extends Error {
  constructor() {
    super('This member does not respond.');
  }
}

/**
 * The token of the user who has logged in. It is kept in memory only, so it is gone when the page
 * is closed.
 */
export const session = signal<{ readonly user: string; readonly token: string } | null>(null);

/** Set when the cluster requires authentication. The page then shows the login form. */
export const needsLogin = signal(false);

const UNAUTHENTICATED = 16;
const TOKEN_ERRORS = [
  'etcdserver: user name is empty',
  'etcdserver: revision of auth store is old',
];

/** Calls a unary method of the JSON API. 64-bit numbers in the response are strings. */
export async function call<Reply>(
  path: string,
  request: object = {},
  signal?: AbortSignal,
): Promise<Reply> {
  const response = await send(path, JSON.stringify(request), signal);
  try {
    return (await response.json()) as Reply;
  } catch {
    throw signal?.aborted ? signal.reason : new UnreachableError();
  }
}

/**
 * Calls a streaming method with all its requests. Ends when the stream does, or throws the reason
 * of `signal`.
 */
export async function* stream<Reply>(
  path: string,
  requests: readonly object[],
  signal: AbortSignal,
): AsyncGenerator<Reply, void> {
  const token = session.value?.token;
  const body = requests.map((request) => JSON.stringify(request)).join('\n');
  const response = await send(path, body, signal);
  const reader = (response.body as ReadableStream<Uint8Array<ArrayBuffer>>)
    .pipeThrough(new TextDecoderStream())
    .getReader();
  let rest = '';
  try {
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      // Split only the new chunk, because one line can span many chunks.
      const lines = value.split('\n');
      lines[0] = rest + lines[0]!;
      rest = lines.pop() ?? '';
      for (const line of lines) {
        if (line !== '') yield resultOf(JSON.parse(line) as StreamLine<Reply>, token);
      }
    }
  } catch (error) {
    if (signal.aborted) throw signal.reason;
    throw error instanceof ApiError ? error : new UnreachableError();
  } finally {
    void reader.cancel().catch(() => undefined);
  }
}

interface Failure {
  readonly code?: number;
  readonly message?: string;
}

type StreamLine<Reply> = { readonly result: Reply } | { readonly error: Failure };

function resultOf<Reply>(line: StreamLine<Reply>, token: string | undefined): Reply {
  if ('result' in line) return line.result;
  throw errorOf(line.error, token);
}

async function send(path: string, body: string, signal?: AbortSignal): Promise<Response> {
  const headers: Record<string, string> = { 'content-type': 'application/json' };
  const token = session.value?.token;
  if (token !== undefined) headers['authorization'] = token;
  const url = new URL(`../v3/${path}`, import.meta.url);
  const response = await fetch(url, {
    method: 'POST',
    headers,
    body,
    signal: signal ?? null,
  }).catch(() => {
    throw signal?.aborted ? signal.reason : new UnreachableError();
  });
  if (response.ok) return response;
  const text = await response.text();
  let failure: Failure;
  try {
    // A stream has its failure in the field `error`.
    const body = JSON.parse(text) as Failure & { readonly error?: Failure | string };
    failure = typeof body.error === 'object' ? body.error : body;
  } catch {
    failure = { message: text.trim() };
  }
  throw errorOf(failure, token);
}

/** @param token the token of the failed request. The user may have logged in since it was sent */
function errorOf(
  { code, message = 'unknown error' }: Failure,
  token: string | undefined,
): ApiError {
  if (
    (code === UNAUTHENTICATED || TOKEN_ERRORS.includes(message)) &&
    token === session.value?.token
  ) {
    session.value = null;
    needsLogin.value = true;
  }
  return new ApiError(message);
}

export function messageOf(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.replace(/^etcdserver: /, '').replace(/^./, (first) => first.toUpperCase());
}

export async function logIn(name: string, password: string): Promise<void> {
  const { token } = await call<{ readonly token: string }>('auth/authenticate', { name, password });
  session.value = { user: name, token };
  needsLogin.value = false;
}
