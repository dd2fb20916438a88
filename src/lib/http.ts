import { Agent as PlainAgent, type IncomingMessage, request as plainRequest } from 'node:http';
import { Agent as SecureAgent, request as secureRequest, type RequestOptions } from 'node:https';
import { Readable } from 'node:stream';
import type { SecureContext } from 'node:tls';
import { lookupUntil } from './names.js';

/**
 * The same options that Node's global agents use. We create our own agents, because with
 * `NODE_USE_ENV_PROXY` the global agents send all requests through a proxy, even requests for
 * credentials.
 */
const AGENT_OPTIONS = { keepAlive: true, timeout: 5_000 };
const PLAIN = { request: plainRequest, agent: new PlainAgent(AGENT_OPTIONS) };
const SECURE = { request: secureRequest, agent: new SecureAgent(AGENT_OPTIONS) };

export interface HttpRequest {
  /** Default: GET. */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** An iterable is consumed only as fast as its parts are sent. */
  readonly body?: Buffer | Iterable<Buffer> | undefined;
  /** An HTTP proxy. The URL may contain a user and a password. */
  readonly proxy?: URL | undefined;
  /**
   * The TLS settings for https. By default, the trust store of Node.js is used and no client
   * certificate is sent.
   */
  readonly secureContext?: SecureContext;
  readonly rejectUnauthorized?: boolean;
  /** Aborts the request, even while the caller is reading the response. */
  readonly signal: AbortSignal;
}

/**
 * Sends an HTTP request without following redirects. The caller must read the response. Use this
 * function instead of `fetch`, because `fetch` occupies a thread of Node's thread pool for each DNS
 * lookup.
 *
 * @throws an error whose `cause` is the network error
 */
export async function sendRequest(url: URL, request: HttpRequest): Promise<IncomingMessage> {
  const { body, proxy, ...options } = request;
  try {
    const agent = proxy && (await proxyAgent(proxy, url, options.signal));
    const sent = begin(url, { ...options, ...(agent && { agent }) });
    return await new Promise((resolve, reject) => {
      sent.on('response', resolve).on('error', reject);
      // The agent would present the proxy's refusal of a tunnel as the response of the server.
      sent.on('proxyConnect', ({ statusCode = 200 }: { readonly statusCode?: number }) => {
        if (statusCode === 200) return;
        reject(new Error(`the proxy refused the connection with status ${statusCode}`));
        sent.on('response', (response) => response.destroy());
      });
      if (body === undefined || Buffer.isBuffer(body)) sent.end(body);
      else Readable.from(body, { objectMode: false }).pipe(sent);
    });
  } catch (cause) {
    throw new Error(`no response from ${url.origin}`, { cause });
  }
}

function begin(url: URL, options: RequestOptions) {
  const { request, agent } = url.protocol === 'https:' ? SECURE : PLAIN;
  const sent = request(url, { agent, ...options, lookup: lookupUntil(options.signal) });
  // If a request is aborted at the end of its response, Node.js emits an error on the socket after
  // detaching the socket from the request. Without a listener on the socket, that error would end
  // the process.
  return sent.on('socket', (socket) => socket.off('error', ignore).on('error', ignore));
}

function ignore(): void {}

/**
 * Creates the agent for one request. For an http URL, the proxy forwards the request. For an https
 * URL, the proxy opens a tunnel for the TLS connection (RFC 9110, 9.3.6).
 */
async function proxyAgent(proxy: URL, url: URL, signal: AbortSignal): Promise<PlainAgent> {
  // The options of the request do not apply to the connection to the proxy.
  const options = { signal, lookup: lookupUntil(signal) };
  if (url.protocol === 'http:') {
    const { HttpProxyAgent } = await import('http-proxy-agent');
    return new HttpProxyAgent(proxy, options);
  }
  const { HttpsProxyAgent } = await import('https-proxy-agent');
  return new HttpsProxyAgent(proxy, options);
}
