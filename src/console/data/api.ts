import { signal } from '@preact/signals';

/** The member did not respond at all, or the request was aborted. */
export class UnreachableError extends Error {
  constructor() {
    super('This member does not respond.');
  }
}

function throwUnreachable(): never {
  throw new UnreachableError();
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
  request: object,
  signal: AbortSignal | null = null,
): Promise<Reply> {
  const response = await send(path, request, signal);
  return response.json().catch(throwUnreachable) as Promise<Reply>;
}

interface Failure {
  readonly code?: number;
  readonly message?: string;
}

/** Calls a streaming method with one request, and yields its responses. */
export async function* stream<Reply>(
  path: string,
  request: object,
  signal: AbortSignal,
): AsyncGenerator<Reply, void> {
  const token = session.value?.token;
  const response = await send(path, request, signal);
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (;;) {
      const { value, done } = await reader.read().catch(throwUnreachable);
      if (done) return;
      // Split only the new chunk instead of all pending text. Otherwise, a line that spans many
      // chunks would be scanned again each time a chunk arrives.
      const lines = value.split('\n');
      lines[0] = rest + lines[0]!;
      rest = lines.pop()!;
      for (const line of lines) {
        const { result, error } = JSON.parse(line) as { result: Reply; error?: Failure };
        if (error) throwFailure(error, token);
        yield result;
      }
    }
  } finally {
    void reader.cancel().catch(() => undefined);
  }
}

async function send(path: string, request: object, signal: AbortSignal | null): Promise<Response> {
  const token = session.value?.token;
  const response = await fetch(new URL(`../v3/${path}`, import.meta.url), {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...(token && { authorization: token }) },
    body: JSON.stringify(request),
    signal,
  }).catch(throwUnreachable);
  return response.ok ? response : throwFailure(parseFailure(await response.text()), token);
}

function parseFailure(text: string): Failure {
  try {
    // A streaming method reports its failure in the field `error`.
    const body = JSON.parse(text) as Failure & { readonly error?: Failure | string };
    return typeof body.error === 'object' ? body.error : body;
  } catch {
    return { message: text.trim() };
  }
}

/**
 * @param token the token that the failed request used. It differs from the current token if the
 *   user has logged in since the request was sent
 */
function throwFailure({ code, message = 'unknown error' }: Failure, token?: string): never {
  const isRejected = code === UNAUTHENTICATED || TOKEN_ERRORS.includes(message);
  if (isRejected && token === session.value?.token) {
    session.value = null;
    needsLogin.value = true;
  }
  throw new Error(message);
}

export function formatError(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.replace(/^etcdserver: /, '').replace(/^./, (first) => first.toUpperCase());
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

export async function logIn(name: string, password: string): Promise<void> {
  const { token } = await call<{ readonly token: string }>('auth/authenticate', { name, password });
  session.value = { user: name, token };
  needsLogin.value = false;
}
