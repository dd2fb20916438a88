import { X509Certificate } from 'node:crypto';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Integer } from 'asn1js';
import { CertificateRevocationList, RevokedCertificate } from 'pkijs';
import {
  type CertificateRequest,
  type MadeCertificate,
  makeCertificate,
  pem,
  signed,
  toTime,
} from '../../../src/tls/make-certificate.js';

const DAY_MS = 86_400_000;

/** A certificate file and its key file. */
export interface Pair {
  readonly cert: string;
  readonly key: string;
  /** In hexadecimal. */
  readonly serial: string;
}

/** A certificate authority for tests, with a directory for its files. */
export class Authority {
  readonly folder: string;
  readonly ca: string;
  readonly #made: MadeCertificate;

  /** @param parent makes it an intermediate authority */
  constructor(name = 'authority', parent?: Authority) {
    this.folder = mkdtempSync(join(tmpdir(), 'raftkv-tls-'));
    const now = Date.now();
    this.#made = makeCertificate({
      name: { commonName: name, organization: 'tests' },
      hosts: [],
      from: now - DAY_MS,
      until: now + 30 * DAY_MS,
      isAuthority: true,
      ...(parent && { issuer: parent.#made }),
    });
    this.ca = this.write('ca.crt', this.#made.cert);
  }

  /** The certificate of the authority, as PEM. */
  get pem(): string {
    return this.#made.cert;
  }

  /** Creates a certificate. The same name replaces, and so renews, an earlier one. */
  issue(
    file: string,
    request: Partial<CertificateRequest> & { readonly commonName?: string } = {},
  ): Pair {
    const now = Date.now();
    const { commonName, ...rest } = request;
    const made = makeCertificate({
      name: commonName === undefined ? {} : { commonName },
      hosts: ['localhost', '127.0.0.1'],
      from: now - DAY_MS,
      until: now + 30 * DAY_MS,
      issuer: this.#made,
      ...rest,
    });
    const key = this.write(`${file}.key`, made.keyPem);
    const serial = new X509Certificate(made.cert).serialNumber;
    return { cert: this.write(`${file}.crt`, made.cert), key, serial };
  }

  /** Creates a revocation list with these serial numbers. */
  revoke(file: string, serials: readonly string[], form: 'pem' | 'der' = 'pem'): string {
    const now = Date.now();
    const revokedCertificates = serials.map((serial) => {
      const userCertificate = Integer.fromBigInt(BigInt(`0x${serial}`));
      return new RevokedCertificate({ userCertificate, revocationDate: toTime(now) });
    });
    const content = new CertificateRevocationList({
      version: 1,
      thisUpdate: toTime(now),
      nextUpdate: toTime(now + DAY_MS),
      // Without an entry there is no list of them (RFC 5280, 5.1.2.6).
      ...(serials.length > 0 && { revokedCertificates }),
    });
    const list = signed(content, this.#made);
    return this.write(file, form === 'pem' ? pem('X509 CRL', list) : list);
  }

  /** Replaces a file atomically, as tools that renew certificates should. */
  write(file: string, content: string | Buffer): string {
    const path = join(this.folder, file);
    writeFileSync(`${path}.new`, content, { mode: 0o600 });
    renameSync(`${path}.new`, path);
    return path;
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
