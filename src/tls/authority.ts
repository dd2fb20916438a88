import { randomBytes, type X509Certificate } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { makeDirectory, renameFile, replaceFile, syncFile } from '../lib/files.js';
import { shortHost } from '../net/peer-address.js';
import { CLOCK_TOLERANCE_MS } from './auto-tls.js';
import { parseCertificates, parseKey, TlsFileError } from './certificate-files.js';
import { filesIn } from './certificate-folder.js';
import type { CertificateRequest, Issuer } from './make-certificate.js';

const DAY_MS = 86_400_000;
export const AUTHORITY_DAYS = 3650;

/**
 * These hosts are added to each member's certificate, so that the certificate is also valid for
 * clients that connect from the member's own machine or through a forwarded port.
 */
const LOCAL_HOSTS = ['localhost', '127.0.0.1', '::1'];

const PUBLIC = 0o644;
const PRIVATE = 0o600;

/** The owner of a certificate: a member or a client. */
export interface CertificateOwner {
  /** The name of the owner's folder, which is also the common name in the owner's certificate. */
  readonly name: string;
  /** The host names and IP addresses of a member. A client has none. */
  readonly hosts: readonly string[];
}

export interface Issued extends CertificateOwner {
  readonly folder: string;
  /** Milliseconds since 1970. */
  readonly expiresAt: number;
}

/**
 * The certificate authority that `raftkv certs` manages. It is stored in a directory that contains
 * `ca.crt`, `ca.key`, and one folder for each member or client. Invariant: no method replaces a
 * private key or `ca.crt`.
 */
export class Authority {
  private constructor(
    private readonly directory: string,
    private readonly certificate: X509Certificate,
    private readonly issuer: Issuer,
  ) {}

  /**
   * Whether `directory` contains any part of an authority. If so, no new authority may be created
   * there.
   */
  static isIn(directory: string): boolean {
    const { cert, key } = authorityFiles(directory);
    return existsSync(cert) || existsSync(key) || namesIn(directory).length > 0;
  }

  /** Creates an authority. Fails if `directory` already has an authority's key or certificate. */
  static async create(directory: string): Promise<void> {
    const now = Date.now();
    const { makeCertificate } = await import('./make-certificate.js');
    const { cert, keyPem } = makeCertificate({
      // The name is random, because two authorities that are trusted together must have different
      // names.
      name: { commonName: `raftkv authority ${randomBytes(4).toString('hex')}` },
      hosts: [],
      from: now - CLOCK_TOLERANCE_MS,
      until: now + AUTHORITY_DAYS * DAY_MS,
      isAuthority: true,
      pathLength: 0,
    });
    const files = authorityFiles(directory);
    makeDirectory(directory);
    await createFile(files.key, keyPem, PRIVATE);
    await createFile(files.cert, cert, PUBLIC);
    await syncFile(directory);
  }

  /** @throws TlsFileError */
  static async open(directory: string): Promise<Authority> {
    const files = authorityFiles(directory);
    const missing = [files.key, files.cert].find((path) => !existsSync(path));
    if (missing !== undefined) {
      throw new TlsFileError(
        `${missing} does not exist; set --dir to the directory of the certificate authority`,
      );
    }
    const certificate = await readCertificate(files.cert);
    const commonName = /^CN=(raftkv authority \w+)$/.exec(certificate.subject)?.[1];
    if (commonName === undefined) {
      throw new TlsFileError(
        `${files.cert} was not created by \`raftkv certs\`; ` +
          'use the program that created that file, or choose another directory with --dir',
      );
    }
    const key = await readKey(files, certificate);
    return new Authority(directory, certificate, { name: { commonName }, key });
  }

  /**
   * The expiry time of the authority, in milliseconds since 1970. No certificate that it issues is
   * valid beyond that time.
   */
  get expiresAt(): number {
    return Date.parse(this.certificate.validTo);
  }

  /**
   * Creates a folder with a new key and certificate. The folder appears atomically, and never
   * replaces an existing one.
   */
  async issue(owner: CertificateOwner, days: number): Promise<void> {
    const { makeCertificate } = await import('./make-certificate.js');
    const { cert, keyPem } = makeCertificate(this.#requestFor(owner, days));
    const draft = await mkdtemp(join(this.directory, '.new-'));
    try {
      const files = filesIn(draft);
      await createFile(files.key, keyPem, PRIVATE);
      await createFile(files.cert, cert, PUBLIC);
      await createFile(files.ca, await readFile(authorityFiles(this.directory).cert), PUBLIC);
      // Make the folder readable for everyone, because only the key is secret. To run the member as
      // a different user, an operator then just changes the owner of the key file.
      await chmod(draft, 0o755);
      await syncFile(draft);
      await renameFile(draft, join(this.directory, owner.name));
    } finally {
      await rm(draft, { recursive: true, force: true });
    }
    await syncFile(this.directory);
  }

  /**
   * Replaces a certificate with a new one for the same key. Only one file changes, so a running
   * member never sees a key and a certificate that do not match.
   * @throws TlsFileError
   */
  async renew(owner: CertificateOwner, days: number): Promise<void> {
    const path = filesIn(join(this.directory, owner.name)).cert;
    const old = await readCertificate(path);
    if (!old.verify(this.certificate.publicKey)) {
      throw new TlsFileError(
        `${path} is from another authority; ` +
          `delete ${dirname(path)}, and create the certificate again`,
      );
    }
    const { signCertificate } = await import('./make-certificate.js');
    const cert = signCertificate(this.#requestFor(owner, days), old.publicKey);
    await replaceFile(path, async (file) => {
      await file.writeFile(cert);
      await file.chmod(PUBLIC);
    });
  }

  #requestFor(
    { name, hosts }: CertificateOwner,
    days: number,
  ): CertificateRequest & { issuer: Issuer } {
    const now = Date.now();
    if (this.expiresAt <= now) {
      throw new TlsFileError(
        `${authorityFiles(this.directory).cert} has expired; ` +
          'create a new certificate authority in another directory (--dir)',
      );
    }
    const isMember = hosts.length > 0;
    return {
      name: { commonName: name },
      hosts: isMember ? [...new Set([...hosts, ...LOCAL_HOSTS])] : [],
      usages: isMember ? ['server', 'client'] : ['client'],
      from: now - CLOCK_TOLERANCE_MS,
      until: Math.min(now + days * DAY_MS, this.expiresAt),
      issuer: this.issuer,
    };
  }
}

/**
 * Lists the members and clients in `directory`, sorted by name. Does not need the authority's key.
 * @throws TlsFileError
 */
export function listIssued(directory: string): Promise<Issued[]> {
  return Promise.all(
    namesIn(directory).map(async (name) => {
      const folder = join(directory, name);
      const certificate = await readCertificate(filesIn(folder).cert);
      const expiresAt = Date.parse(certificate.validTo);
      return { name, hosts: requestedHosts(certificate), folder, expiresAt };
    }),
  );
}

/**
 * Writes the key and the certificate from `folder` to a PKCS #12 file at `path`. Returns the newly
 * generated password that protects the file.
 * @throws TlsFileError, or the error of the file system
 */
export async function exportIssued({ name, folder }: Issued, path: string): Promise<string> {
  const files = filesIn(folder);
  const certificate = await readCertificate(files.cert);
  const key = await readKey(files, certificate);
  const password = randomBytes(16).toString('hex');
  const { pkcs12 } = await import('./pkcs12.js');
  const content = await pkcs12(name, certificate, key, password);
  await replaceFile(path, (file) => file.writeFile(content));
  return password;
}

export function authorityFiles(directory: string) {
  return { cert: join(directory, 'ca.crt'), key: join(directory, 'ca.key') };
}

/** @throws TlsFileError, or the error of the file system */
export async function readCertificate(path: string): Promise<X509Certificate> {
  return parseCertificates({ option: 'the file', path }, await readFile(path))[0];
}

function namesIn(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory)
    .filter((name) => !name.startsWith('.') && existsSync(filesIn(join(directory, name)).cert))
    .sort();
}

/**
 * Returns the hosts that were requested for the certificate, without the LOCAL_HOSTS that were
 * added automatically. The first host is always kept, even if it is in LOCAL_HOSTS.
 */
function requestedHosts({ subjectAltName }: X509Certificate): string[] {
  return (subjectAltName?.split(', ') ?? [])
    .map((entry) => entry.replace(/^(DNS|IP Address):/, ''))
    .map(shortHost)
    .filter((host, position) => position === 0 || !LOCAL_HOSTS.includes(host));
}

async function readKey(files: { cert: string; key: string }, certificate: X509Certificate) {
  const key = parseKey({ option: 'the file', path: files.key }, await readFile(files.key));
  if (certificate.checkPrivateKey(key)) return key;
  throw new TlsFileError(`${files.key} is not the key of ${files.cert}; restore both files`);
}

/**
 * Creates a file with exactly the given mode, regardless of the umask. Fails if the file exists.
 */
async function createFile(path: string, content: string | Buffer, mode: number): Promise<void> {
  await writeFile(path, content, { flag: 'wx', mode });
  await chmod(path, mode);
  await syncFile(path);
}
