import { signal } from '@preact/signals';
import { endLogin, token } from './session.js';

/** The gRPC status codes that the console tells apart. */
export const Code = { PERMISSION_DENIED: 7, UNAVAILABLE: 14, UNAUTHENTICATED: 16 } as const;

/** The member has answered with an error. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly code?: number,
  ) {
    super(message);
  }
}

export function hasCode(error: unknown, code: number): boolean {
  return error instanceof ApiError && error.code === code;
}

/** The member did not respond at all, or the request was aborted. */
export class UnreachableError extends Error {
  constructor() {
    super('This member does not respond.');
  }
}

export function throwUnreachable(): never {
  throw new UnreachableError();
}

/** Whether a write that has failed with this error may have been applied, or may still be. */
export function isOutcomeUnknown(error: unknown): boolean {
  if (error instanceof UnreachableError) return true;
  const inDoubt = /^etcdserver: (request timed out|leader changed|server stopped)/;
  return error instanceof ApiError && inDoubt.test(error.message);
}

/** Whether the member runs with `--console read-only`, as of its latest response. */
export const isReadOnly = signal(false);

/** Marks the requests of the console. See src/api/gateway/console-calls.ts. */
const CONSOLE_HEADER = 'raftkv-console';
const TIMELINE_HEADER = 'raftkv-timeline';
/** Makes a member without a leader refuse a request at once, which frees the connection. */
const REQUIRE_LEADER = { 'grpc-metadata-hasleader': 'true' };
/** The methods that are useful without a leader. */
const LEADERLESS = ['raftkv/members', 'maintenance/snapshot'];
/** The time limit for the start of a response. A member gives up on a request much earlier. */
const TIMEOUT_MS = 30_000;

/**
 * Calls a unary method of the JSON API. 64-bit numbers in the response are strings.
 *
 * @param signal given for reads in the background. Without it, the request is an action of the
 *   user: the browser sends it first, and the member lets it wait through an election
 * @throws ApiError, UnreachableError
 */
export async function call<Reply>(
  path: string,
  request: object,
  signal?: AbortSignal,
): Promise<Reply> {
  return (await callWithTimeline<Reply>(path, request, signal)).reply;
}

/**
 * Like `call`, but also returns the ID of the cluster's timeline. It changes when a backup is
 * restored, or the cluster is repaired or created anew.
 */
export async function callWithTimeline<Reply>(path: string, request: object, signal?: AbortSignal) {
  const response = await send(path, request, signal);
  const reply = (await response.json().catch(throwUnreachable)) as Reply;
  return { reply, timelineId: response.headers.get(TIMELINE_HEADER) ?? '' };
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
  const usedToken = token.peek();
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
        if (error) throwFailure(error, usedToken);
        yield result;
      }
    }
  } finally {
    void reader.cancel().catch(() => undefined);
  }
}

async function send(path: string, request: object, signal?: AbortSignal): Promise<Response> {
  const usedToken = token.peek();
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), TIMEOUT_MS);
  const needsLeader = signal !== undefined && !LEADERLESS.includes(path);
  const options = {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      [CONSOLE_HEADER]: '1',
      ...(needsLeader && REQUIRE_LEADER),
      ...(usedToken !== null && { authorization: usedToken }),
    },
    body: JSON.stringify(request),
    priority: needsLeader ? 'low' : 'high',
    signal: signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal,
  } as const;
  const response = await fetch(new URL(`../v3/${path}`, import.meta.url), options)
    .catch(throwUnreachable)
    .finally(() => clearTimeout(timer));
  const mode = response.headers.get(CONSOLE_HEADER);
  if (mode !== null) isReadOnly.value = mode !== 'on';
  if (response.ok) return response;
  // A proxy answers with a page of its own while the member is down.
  if (mode === null && [502, 504].includes(response.status)) throwUnreachable();
  return throwFailure(parseFailure(await response.text().catch(throwUnreachable)), usedToken);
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
 * @param usedToken the token of the failed request. It differs from the current token if the user
 *   has logged in since the request was sent
 */
function throwFailure(
  { code, message = 'unknown error' }: Failure,
  usedToken: string | null,
): never {
  const isOutdated = message === 'etcdserver: revision of auth store is old';
  const isAnonymous = message === 'etcdserver: user name is empty';
  if (code !== Code.UNAUTHENTICATED && !isOutdated && !isAnonymous) {
    throw new ApiError(message, code);
  }
  if (usedToken === token.peek()) endLogin(isOutdated ? 'outdated' : 'invalid');
  throw new ApiError('The member asked for a login, and did not carry out the request.', code);
}

const TOO_LARGE =
  'this is more than --max-request-bytes of the members allows, which is 1.5 MiB by default';
const UNHEALTHY = 'this could cost the majority; start the members that are down, and try again';

/** Returns the message of an error as a sentence. */
export function formatError(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text
    .replace(/^(etcdserver|raftkv): /, '')
    .replace(/^no leader.*/, 'the cluster has no leader')
    .replace(/^(grpc: received message larger|request is too large).*/, TOO_LARGE)
    .replace('unhealthy cluster', UNHEALTHY)
    .replace(/^bcrypt: password length.*/, 'a password can have at most 72 bytes')
    .replace(/^./, (first) => first.toUpperCase())
    .replace(/[^.?*]$/, '$&.');
}
