import { type IncomingMessage, request as plainRequest } from 'node:http';
import { request as secureRequest } from 'node:https';
import type { SecureContext } from 'node:tls';
import { lookupUntil } from './names.js';

export interface HttpRequest {
  /** Default: GET. */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer | undefined;
  /** For https. Default: the authorities of the system, and no certificate. */
  readonly secureContext?: SecureContext;
  readonly rejectUnauthorized?: boolean;
  /** Ends the request, also while the caller reads the response. */
  readonly signal: AbortSignal;
}

/**
 * Sends an HTTP request, and follows no redirect. The caller must read the response. Use it instead
 * of `fetch`, which resolves names in the thread pool.
 *
 * @throws an error whose cause is that of the network
 */
export function sendRequest(url: URL, { body, ...options }: HttpRequest): Promise<IncomingMessage> {
  const request = url.protocol === 'https:' ? secureRequest : plainRequest;
  return new Promise((resolve, reject) => {
    request(url, { ...options, lookup: lookupUntil(options.signal) }, resolve)
      .on('error', (cause) => reject(new Error(`no response from ${url.origin}`, { cause })))
      .end(body);
  });
}
