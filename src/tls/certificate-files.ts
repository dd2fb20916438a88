import { constants, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import {
  createSecureContext,
  rootCertificates,
  type SecureContext,
  type SecureContextOptions,
  type SecureVersion,
} from 'node:tls';
import { asError, RaftkvError } from '../lib/errors.js';
import { describeFileError } from '../lib/files.js';
import { type Logger, silentLogger } from '../lib/logger.js';
import { reloading } from './reloading.js';

/**
 * A certificate, key or revocation list is unusable. The message is one line with the option, the
 * file and the reason.
 */
export class TlsFileError extends RaftkvError {
  readonly code = 'TLS_BAD_FILE';
}

/** Provides certificates and settings for TLS handshakes. */
export interface TlsSource {
  /** The current certificates. Rejects with TlsFileError if there are none. */
  current(): Promise<TlsMaterial>;
}

/** A warning is logged, once per WARN_EVERY_MS, for certificates that expire within this time. */
const SOON_MS = 7 * 86_400_000;
const WARN_EVERY_MS = 86_400_000;

/** Certificates from files, which can be renewed without a restart. */
export class TlsFileSource implements TlsSource {
  /** Time of the last warning about the expiry, in milliseconds since 1970. */
  #warnedAt = 0;

  private constructor(
    private readonly load: () => Promise<TlsMaterial>,
    private readonly logger: Logger,
  ) {}

  /**
   * Rejects with TlsFileError if a file is missing or unreadable, if files do not match, or if the
   * certificate has expired.
   */
  static async open(
    files: TlsFiles,
    rules: TlsRules,
    logger: Logger = silentLogger,
  ): Promise<TlsFileSource> {
    const loader = {
      reloaded: 'reloaded certificates',
      failed: 'cannot reload certificates',
      files: [files.cert, files.key, files.ca].flatMap((file) => file?.path ?? []),
      read: () => readAll(files),
      create: (bytes: TlsBytes) => createMaterial(files, bytes, rules),
    };
    const load = await reloading(loader, logger);
    const material = await load();
    if (files.cert && material.expiresAt !== null && material.expiresAt <= Date.now()) {
      const when = new Date(material.expiresAt).toISOString();
      throw new TlsFileError(`${named(files.cert)} has expired, at ${when}; renew it`);
    }
    const source = new TlsFileSource(load, logger);
    source.#warnBeforeExpiry(material);
    return source;
  }

  async current(): Promise<TlsMaterial> {
    const material = await this.load();
    this.#warnBeforeExpiry(material);
    return material;
  }

  #warnBeforeExpiry({ certificates }: TlsMaterial): void {
    const now = Date.now();
    if (now - this.#warnedAt < WARN_EVERY_MS) return;
    for (const { file, subject, expiresAt } of certificates) {
      if (expiresAt - now > SOON_MS) continue;
      this.#warnedAt = now;
      this.logger.warn(
        { file, subject, expiresAt: new Date(expiresAt).toISOString() },
        'certificate expires soon, or has expired',
      );
    }
  }
}

/**
 * Reads the files in order: if several files are unreadable, the error is always about the first
 * one.
 */
async function readAll({ cert, key, ca }: TlsFiles): Promise<TlsBytes> {
  const read = (file: NamedFile | null) => file && readTlsFile(file);
  return { cert: await read(cert), key: await read(key), ca: await read(ca) };
}

/** @throws TlsFileError */
export async function readTlsFile(file: NamedFile): Promise<Buffer> {
  try {
    return await readFile(file.path);
  } catch (thrown) {
    throw new TlsFileError(`${named(file)} ${describeFileError(asError(thrown))}`, {
      cause: thrown,
    });
  }
}

/** A file, and the option that names it, such as `--cert-file`. */
export interface NamedFile {
  readonly option: string;
  readonly path: string;
}

/** The files of a TLS configuration. Certificate and key are both given or both null. */
export interface TlsFiles {
  readonly cert: NamedFile | null;
  readonly key: NamedFile | null;
  /** The trusted certificate authorities, or null for Node's default authorities. */
  readonly ca: NamedFile | null;
}

/** The content of the files. */
export type TlsBytes = { readonly [F in keyof TlsFiles]: Buffer | null };

/** Cipher suites and versions that are permitted for all connections. */
export interface TlsRules {
  /** In OpenSSL's notation, or null for Node's default. */
  readonly ciphers: string | null;
  readonly minVersion: SecureVersion;
  readonly maxVersion: SecureVersion;
}

export const DEFAULT_RULES: TlsRules = {
  ciphers: null,
  minVersion: 'TLSv1.2',
  maxVersion: 'TLSv1.3',
};

/** Everything that a handshake needs. */
export interface TlsMaterial {
  readonly context: SecureContext;
  /**
   * Expiry of this member's certificate, in milliseconds since 1970. Null without a certificate.
   */
  readonly expiresAt: number | null;
  /** This member's certificate with its chain, and the authorities in `TlsFiles.ca`. */
  readonly certificates: readonly CertificateInUse[];
}

export interface CertificateInUse {
  readonly file: string;
  /** Such as `O=example, CN=n1`. */
  readonly subject: string;
  /** In hexadecimal. */
  readonly serial: string;
  /** In milliseconds since 1970. */
  readonly expiresAt: number;
}

/** Checks that the files match each other. @throws TlsFileError */
export function createMaterial(files: TlsFiles, bytes: TlsBytes, rules: TlsRules): TlsMaterial {
  const certificate = files.cert && certificateOf(files.cert, bytes.cert ?? NOTHING);
  if (files.cert && files.key && certificate) {
    const key = keyOf(files.key, bytes.key ?? NOTHING);
    if (!certificate.checkPrivateKey(key)) {
      throw new TlsFileError(
        `${named(files.key)} is not the key of ${named(files.cert)}; give both of one pair`,
      );
    }
  }
  const authorities = certificatesIn(files.ca, bytes.ca);
  const options: SecureContextOptions = {
    ...(bytes.cert && bytes.key ? { cert: bytes.cert, key: bytes.key } : {}),
    ca: bytes.ca ?? [...rootCertificates],
    // As in etcd, every authority in the file is trusted, even an intermediate one without its
    // root.
    allowPartialTrustChain: true,
    honorCipherOrder: true,
    ...(rules.ciphers === null ? {} : { ciphers: rules.ciphers }),
    minVersion: rules.minVersion,
    maxVersion: rules.maxVersion,
    // Resumed sessions would skip the check of the certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
  let context: SecureContext;
  try {
    context = createSecureContext(options);
  } catch (thrown) {
    const file = files.cert ?? files.ca;
    throw new TlsFileError(`${file ? named(file) : 'TLS'} cannot be used: ${reasonOf(thrown)}`, {
      cause: thrown,
    });
  }
  return {
    context,
    expiresAt: certificate && Date.parse(certificate.validTo),
    certificates: [...certificatesIn(files.cert, bytes.cert), ...authorities],
  };
}

/** Formats a file for messages, such as `--cert-file /etc/raftkv/server.crt`. */
export function named({ option, path }: NamedFile): string {
  return `${option} ${path}`;
}

const NOTHING = Buffer.alloc(0);

/** The first certificate in `bytes`. @throws TlsFileError */
export function certificateOf(file: NamedFile, bytes: Buffer): X509Certificate {
  try {
    return new X509Certificate(bytes);
  } catch (thrown) {
    throw new TlsFileError(`${named(file)} holds no certificate, as PEM`, { cause: thrown });
  }
}

function keyOf(file: NamedFile, bytes: Buffer): KeyObject {
  try {
    return createPrivateKey(bytes);
  } catch (thrown) {
    const isLocked = /ENCRYPTED/.test(bytes.toString('latin1'));
    const what = isLocked
      ? 'is encrypted; give it without a passphrase'
      : 'holds no private key, as PEM';
    throw new TlsFileError(`${named(file)} ${what}`, { cause: thrown });
  }
}

function certificatesIn(file: NamedFile | null, bytes: Buffer | null): CertificateInUse[] {
  if (file === null) return [];
  const all = (bytes ?? NOTHING)
    .toString('latin1')
    .match(/-----BEGIN CERTIFICATE-----[\s\S]+?-----END CERTIFICATE-----/g);
  if (all === null) throw new TlsFileError(`${named(file)} holds no certificate, as PEM`);
  return all.map((pem) => {
    // The subject of a certificate that has only alternative names is undefined.
    const { subject = '', serialNumber, validTo } = certificateOf(file, Buffer.from(pem));
    return {
      file: file.path,
      subject: subject.replaceAll('\n', ', '),
      serial: serialNumber,
      expiresAt: Date.parse(validTo),
    };
  });
}

/** OpenSSL's error text without its codes. */
function reasonOf(thrown: unknown): string {
  const error = asError(thrown) as Error & { reason?: string };
  return error.reason ?? error.message.split('\n')[0] ?? '';
}
