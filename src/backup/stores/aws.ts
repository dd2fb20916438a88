import type { IncomingMessage } from 'node:http';
import { BlockList, isIP } from 'node:net';
import { ConfigError } from '../../config/errors.js';
import { isLoopback } from '../../config/urls.js';

/* What the requests for a bucket and for its credentials share: variables, proxies and XML. */

/** The limit for a response that is no backup. A page of a listing has about a tenth of it. */
const MAX_TEXT_BYTES = 4 * 1024 * 1024;
const MAX_EXPLANATION_LENGTH = 300;

/** Printable ASCII without spaces. The error for an invalid header would show its value. */
export function isWord(value: unknown): value is string {
  return typeof value === 'string' && /^[!-~]+$/.test(value);
}

/** The standard variables of AWS and of proxies. No error shows their values. */
export class Variables {
  constructor(private readonly environment: NodeJS.ProcessEnv) {}

  /** The first of these that is set. */
  text(...names: string[]): string | undefined {
    return names.map((name) => this.environment[name]?.trim()).find(Boolean);
  }

  /** For a value that becomes a header. @throws ConfigError */
  word(name: string): string | undefined {
    const value = this.text(name);
    if (value === undefined || isWord(value)) return value;
    throw new ConfigError(`${name} contains a space or a character that is not ASCII`);
  }

  /** @throws ConfigError */
  url(...names: string[]): URL | undefined {
    const name = names.find((one) => this.text(one));
    const value = name && this.text(name);
    if (value === undefined) return undefined;
    if (/^https?:\/\/[^@?#]+$/.test(value) && URL.canParse(value)) return new URL(value);
    throw new ConfigError(
      `${name}: expected a URL such as https://HOST:PORT, without a user or a query`,
    );
  }

  get region(): string {
    return this.word('AWS_REGION') ?? this.word('AWS_DEFAULT_REGION') ?? 'us-east-1';
  }

  /** The address of a service that is not Amazon's, if there is one. @throws ConfigError */
  endpointOf(service: 's3' | 'sts'): URL | undefined {
    return this.url(`AWS_ENDPOINT_URL_${service.toUpperCase()}`, 'AWS_ENDPOINT_URL');
  }

  /** @throws ConfigError */
  amazonUrlOf(service: 's3' | 'sts'): URL {
    const { region } = this;
    if (!/^[a-z0-9-]+$/.test(region)) {
      throw new ConfigError('AWS_REGION: expected a region such as eu-west-1');
    }
    const domain = region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com';
    return new URL(`https://${service}.${region}.${domain}/`);
  }

  /** The proxy for a URL, with the rules of Go, and so of etcd. @throws ConfigError */
  proxyFor(url: URL): URL | undefined {
    const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
    const given = this.text(name, name.toLowerCase());
    const host = url.hostname.replace(/^\[|]$/g, '');
    const port = url.port || (url.protocol === 'https:' ? '443' : '80');
    const exceptions =
      this.text('NO_PROXY', 'no_proxy')
        ?.toLowerCase()
        .split(/[\s,]+/) ?? [];
    if (!given || isLoopback(host) || exceptions.some((one) => covers(one, host, port))) {
      return undefined;
    }
    const proxy = given.includes('://') ? given : `http://${given}`;
    if (/^https?:/.test(proxy) && URL.canParse(proxy)) return new URL(proxy);
    throw new ConfigError(`${name}: expected a URL such as http://HOST:PORT`);
  }
}

/** @param exception `*`, a domain with an optional port, an address, or a range of addresses */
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

export async function readText(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    sizeBytes += chunk.length;
    if (sizeBytes > MAX_TEXT_BYTES) {
      throw new Error(`the response is above ${MAX_TEXT_BYTES} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** The contents of all elements with this name. In S3, none contains another one of its name. */
export function elementsOf(xml: string, name: string): string[] {
  const start = new RegExp(`<${name}(?: [^<>]*)?>`);
  const ended = xml.split(`</${name}>`).slice(0, -1);
  return ended.flatMap((text) => text.split(start, 2).slice(1));
}

const ENTITIES: Record<string, string> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** Empty if there is no such element. */
export function textOf(xml: string, name: string): string {
  const [content = ''] = elementsOf(xml, name);
  return content.replace(/&(#?)(\w+);/g, (entity, isNumber: string, text: string) =>
    isNumber ? String.fromCodePoint(Number(`0${text}`)) : (ENTITIES[text] ?? entity),
  );
}

/**
 * The code and the message of an error, such as `AccessDenied: Access Denied`. The rest of the
 * response is left out, because it can repeat the request.
 *
 * @param secrets are replaced in the message
 */
export function explanationOf(xml: string, secrets: readonly (string | undefined)[]): string {
  const text = [textOf(xml, 'Code'), textOf(xml, 'Message')].filter(Boolean).join(': ');
  return secrets
    .reduce<string>((rest, secret) => (secret ? rest.replaceAll(secret, '...') : rest), text)
    .slice(0, MAX_EXPLANATION_LENGTH)
    .replace(/[\p{Cc}\s]+/gu, ' ')
    .replace(/\.? ?$/, '');
}
