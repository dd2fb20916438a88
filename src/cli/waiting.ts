import { text } from 'node:stream/consumers';
import { asError } from '../lib/errors.js';
import type { Globals } from './command.js';

/** The process at an endpoint is not a member yet. The message says why. */
export class WaitingError extends Error {}

/** Whether a call failed in the way that calls to a replica that is waiting to join do. */
export function lacksGrpc(thrown: unknown): boolean {
  return asError(thrown).message.includes('this port does not serve gRPC');
}

/**
 * Asks an endpoint's /readyz why it is waiting to join a cluster. Returns null if it is not
 * waiting.
 */
export async function askWhyWaiting(
  { tls, dialTimeoutMs }: Globals,
  endpoint: string,
): Promise<WaitingError | null> {
  const [{ createTlsSource }, { sendRequest }] = await Promise.all([
    import('../client/tls-options.js'),
    import('../lib/http.js'),
  ]);
  const origin = endpoint.includes('://') ? endpoint : `${tls ? 'https' : 'http'}://${endpoint}`;
  try {
    const response = await sendRequest(new URL('/readyz', origin), {
      secureContext: (await createTlsSource(tls ?? {}).current()).context,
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
