import { is, type Rules } from '../lib/options.js';
import {
  createMaterial,
  DEFAULT_RULES,
  openTlsFiles,
  type TlsMaterial,
  type TlsSource,
} from '../tls/certificate-files.js';
import { ClientError } from './errors.js';

/**
 * The TLS settings of the client. Certificates and keys are given either as PEM data or as file
 * paths. By default, the client trusts the same certificate authorities as Node.js.
 */
export interface TlsOptions {
  /** Trusted certificate authorities, as PEM. */
  readonly ca?: string | Uint8Array;
  /** The client certificate, as PEM. Needs `key`. */
  readonly cert?: string | Uint8Array;
  /** The private key of `cert`, as PEM. */
  readonly key?: string | Uint8Array;
  /**
   * The path of a file to use instead of `ca`. Before each connection, the client reloads any TLS
   * files that have changed.
   */
  readonly caFile?: string;
  /** The path of a file to use instead of `cert`. */
  readonly certFile?: string;
  /** The path of a file to use instead of `key`. */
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
 * Returns a TlsSource that provides the certificates specified in `options`. Files are not opened
 * until the first connection.
 * @param names maps the name of an option to the name that error messages should show for it
 * @throws ClientError CLIENT_BAD_ENDPOINT
 */
export function createTlsSource(
  options: TlsOptions,
  names = (option: string) => option,
): TlsSource {
  const { ca, cert, key, caFile, certFile, keyFile } = options;
  const hasPem = (ca ?? cert ?? key) !== undefined;
  if (hasPem && (caFile ?? certFile ?? keyFile) !== undefined) {
    throw refusal('pass ca, cert and key either all as PEM data or all as file paths');
  }
  const describe = (option: string, path: string | undefined, pem: unknown) =>
    (path ?? pem) === undefined ? null : { option: names(option), path: path ?? '(PEM)' };
  const files = {
    ca: describe('ca', caFile, ca),
    cert: describe('cert', certFile, cert),
    key: describe('key', keyFile, key),
  };
  if (Boolean(files.cert) !== Boolean(files.key)) {
    const [given, missing] = files.cert ? ['cert', 'key'] : ['key', 'cert'];
    throw refusal(`${names(given)} is given without ${names(missing)}; give both`);
  }
  if (hasPem) {
    const bytes = { ca: pemBytes(ca), cert: pemBytes(cert), key: pemBytes(key) };
    let material: TlsMaterial | undefined;
    return { current: async () => (material ??= createMaterial(files, bytes, DEFAULT_RULES)) };
  }
  let opened: TlsSource | undefined;
  return {
    current: async () => (opened ??= await openTlsFiles(files, DEFAULT_RULES)).current(),
  };
}

function refusal(message: string): ClientError {
  return new ClientError('CLIENT_BAD_ENDPOINT', message);
}

function pemBytes(pem: string | Uint8Array | undefined): Buffer | null {
  return pem === undefined ? null : Buffer.from(pem);
}
