import { text } from 'node:stream/consumers';
import { asError } from '../lib/errors.js';
import type { Globals } from './command.js';

/** The process at an endpoint is no member yet. The message is its reason. */
export class WaitingError extends Error {}

/** Whether a call has failed as it does at a process that waits. */
export function lacksGrpc(thrown: unknown): boolean {
  return asError(thrown).message.includes('no gRPC is spoken there');
}

/** Asks the /readyz of an endpoint why it waits to join a cluster. Null if it does not. */
export async function askWhyWaiting(
  { tls, dialTimeoutMs }: Globals,
  endpoint: string,
): Promise<WaitingError | null> {
  const [{ sourceOf }, { sendRequest }] = await Promise.all([
    import('../client/tls-options.js'),
    import('../lib/http.js'),
  ]);
  const origin = endpoint.includes('://') ? endpoint : `${tls ? 'https' : 'http'}://${endpoint}`;
  try {
    const response = await sendRequest(new URL('/readyz', origin), {
      secureContext: (await sourceOf(tls ?? {}).current()).context,
      rejectUnauthorized: tls?.insecureSkipVerify !== true,
      signal: AbortSignal.timeout(dialTimeoutMs),
    });
    const answer = (await text(response)).trim();
    return answer.startsWith('waiting to join a cluster: ') ? new WaitingError(answer) : null;
  } catch {
    // The caller reports the error of its own call.
    return null;
  }
}
