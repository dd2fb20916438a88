import { is, type Rules } from '../lib/options.js';
import {
  createMaterial,
  DEFAULT_RULES,
  type NamedFile,
  openTlsFiles,
  type TlsMaterial,
  type TlsSource,
} from '../tls/certificate-files.js';
import { ClientError } from './errors.js';

/**
 * TLS settings of the client: as PEM, or as files. Default: trusts the certificate authorities of
 * Node.js.
 */
export interface TlsOptions {
  /** Trusted certificate authorities, as PEM. */
  readonly ca?: string | Uint8Array;
  /** The client certificate, as PEM. Needs `key`. */
  readonly cert?: string | Uint8Array;
  /** The private key of `cert`, as PEM. */
  readonly key?: string | Uint8Array;
  /** `ca` as the path of a file. The client reads changed files before each connection. */
  readonly caFile?: string;
  /** `cert` as the path of a file. */
  readonly certFile?: string;
  /** `key` as the path of a file. */
  readonly keyFile?: string;
  /**
   * The host name that the certificates of members must contain. Default: the host of the endpoint.
   */
  readonly serverName?: string;
  /** Accepts any certificate. Insecure: the connection can be intercepted. */
  readonly insecureSkipVerify?: boolean;
}

export const TLS: Rules<TlsOptions> = {
  ca: is.bytes,
  cert: is.bytes,
  key: is.bytes,
  caFile: is.string,
  certFile: is.string,
  keyFile: is.string,
  serverName: is.string,
  insecureSkipVerify: is.boolean,
};

/**
 * The certificates for these options. Files are opened at the first connection.
 * @param names the names of the options in errors
 * @throws ClientError CLIENT_BAD_ENDPOINT
 */
export function sourceOf(
  options: TlsOptions,
  names: (option: string) => string = (option) => option,
): TlsSource {
  const { ca, cert, key, caFile, certFile, keyFile } = options;
  const hasPem = (ca ?? cert ?? key) !== undefined;
  if (hasPem && (caFile ?? certFile ?? keyFile) !== undefined) {
    throw refusal('give all of TLS as PEM, or all of it as files');
  }
  const [hasCert, hasKey] = [(cert ?? certFile) !== undefined, (key ?? keyFile) !== undefined];
  if (hasCert !== hasKey) {
    const [given, missing] = hasCert ? ['cert', 'key'] : ['key', 'cert'];
    throw refusal(`${names(given)} is given without ${names(missing)}; give both`);
  }
  const named = (option: string, path: string | undefined): NamedFile | null =>
    path === undefined ? null : { option: names(option), path };
  const pathOf = (pem: string | Uint8Array | undefined) =>
    pem === undefined ? undefined : '(PEM)';
  const files = {
    ca: named('ca', caFile ?? pathOf(ca)),
    cert: named('cert', certFile ?? pathOf(cert)),
    key: named('key', keyFile ?? pathOf(key)),
  };
  let opened: Promise<TlsSource> | null = null;
  const open = async (): Promise<TlsSource> => {
    if (!hasPem) return openTlsFiles(files, DEFAULT_RULES);
    const bytes = { ca: bytesOf(ca), cert: bytesOf(cert), key: bytesOf(key) };
    const material = createMaterial(files, bytes, DEFAULT_RULES);
    return { current: () => Promise.resolve(material) };
  };
  return {
    async current(): Promise<TlsMaterial> {
      try {
        return await (await (opened ??= open())).current();
      } catch (thrown) {
        opened = null;
        throw thrown;
      }
    },
  };
}

function refusal(message: string): ClientError {
  return new ClientError('CLIENT_BAD_ENDPOINT', message, { endpoint: '' });
}

function bytesOf(pem: string | Uint8Array | undefined): Buffer | null {
  return pem === undefined ? null : Buffer.from(pem);
}
