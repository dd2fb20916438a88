import { RaftkvError } from '../lib/errors.js';

/** Listening on an address failed. The message is one line for the operator, with a solution. */
export class ListenError extends RaftkvError {
  readonly code = 'LISTEN_FAILED';
}

interface HostPlace {
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  /** The host with the brackets that an IPv6 address needs in a URL. */
  readonly shown: string;
}

/** @throws ListenError */
export function parseListenUrl(url: string): HostPlace | { readonly path: string } {
  const path = /^unixs?:\/\/(.+)$/i.exec(url)?.[1];
  if (path !== undefined) return { path };
  const match = /^(https?):\/\/(\[[0-9a-f:.%a-z]+\]|[^:/?#[\]@]+):(\d{1,5})\/?$/i.exec(url);
  const [, scheme = '', shown = '', digits = ''] = match ?? [];
  const port = Number(digits);
  if (!match || port > 65_535) {
    throw new ListenError(
      `cannot listen on ${url}: expected http://host:port, such as http://127.0.0.1:2379`,
    );
  }
  return { scheme: scheme.toLowerCase(), host: shown.replace(/^\[|\]$/g, ''), port, shown };
}
