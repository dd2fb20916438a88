import { BlockList, isIP } from 'node:net';
import { ConfigError } from '../../config/errors.js';
import { isLoopback } from '../../lib/names.js';

/** Returns the first non-empty value among the named environment variables. */
export function readVariable(...names: string[]): string | undefined {
  return names.map((name) => process.env[name]?.trim()).find(Boolean);
}

/**
 * Returns the proxy for a URL. It follows the rules of Go's HTTP library, which etcd uses.
 * @throws ConfigError
 */
export function proxyFor(url: URL): URL | undefined {
  const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const given = readVariable(name, name.toLowerCase());
  const host = url.hostname.replace(/^\[|]$/g, '');
  const port = url.port || (url.protocol === 'https:' ? '443' : '80');
  const exceptions =
    readVariable('NO_PROXY', 'no_proxy')
      ?.toLowerCase()
      .split(/[\s,]+/) ?? [];
  if (!given || isLoopback(host) || exceptions.some((exception) => covers(exception, host, port))) {
    return undefined;
  }
  const proxy = given.includes('://') ? given : `http://${given}`;
  if (/^https?:/.test(proxy) && URL.canParse(proxy)) return new URL(proxy);
  throw new ConfigError(`${name}: expected a URL such as http://HOST:PORT`);
}

/**
 * Whether an entry of NO_PROXY matches this host and port.
 * @param exception `*`, a domain with an optional port, an address, or a range of addresses
 */
function covers(exception: string, host: string, port: string): boolean {
  const [, network = '', bits] = /^(.+)\/(\d+)$/.exec(exception) ?? [];
  const family = isIP(network);
  if (family !== 0 && family === isIP(host) && Number(bits) <= (family === 4 ? 32 : 128)) {
    const [range, type] = [new BlockList(), family === 4 ? 'ipv4' : 'ipv6'] as const;
    range.addSubnet(network, Number(bits), type);
    return range.check(host, type);
  }
  const domain = exception.replace(/^\*?\./, '').replace(/[[\]]/g, '');
  const isBelow = (name: string): boolean => `.${name}`.endsWith(`.${domain}`);
  return exception === '*' || isBelow(host) || isBelow(`${host}:${port}`);
}
