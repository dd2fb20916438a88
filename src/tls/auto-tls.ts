import { X509Certificate } from 'node:crypto';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asError } from '../lib/errors.js';
import { isPassingError, replaceFile } from '../lib/files.js';
import { TlsFileError } from './certificate-files.js';

/**
 * A certificate's validity begins this far in the past, because the clocks of other machines may be
 * behind.
 */
export const CLOCK_TOLERANCE_MS = 5 * 60_000;

/**
 * Creates a self-signed certificate, unless `directory` already contains one that has not expired.
 * With such a certificate, connections are encrypted, but the identity of the server is not
 * verified. Rejects with TlsFileError if the certificate cannot be created.
 *
 * @param directory `fixtures/client` or `fixtures/peer` in the data directory, as in etcd
 * @returns the paths of the certificate file and the key file
 */
export async function autoTls(directory: string, hosts: readonly string[], validityYears: number) {
  const files = { cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
  try {
    if (await isStillValid(files.cert, files.key)) return files;
    const { makeCertificate } = await import('./make-certificate.js');
    const until = new Date();
    const made = makeCertificate({
      name: { organization: 'raftkv' },
      hosts,
      from: Date.now() - CLOCK_TOLERANCE_MS,
      until: until.setUTCFullYear(until.getUTCFullYear() + validityYears),
    });
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await replaceFile(files.key, (file) => file.writeFile(made.keyPem));
    await replaceFile(files.cert, (file) => file.writeFile(made.cert));
    return files;
  } catch (cause) {
    const { message } = asError(cause);
    throw new TlsFileError(`${directory}: cannot make a certificate: ${message}`, { cause });
  }
}

async function isStillValid(cert: string, key: string): Promise<boolean> {
  try {
    await readFile(key);
    return Date.parse(new X509Certificate(await readFile(cert)).validTo) > Date.now();
  } catch (thrown) {
    if (isPassingError(thrown)) throw thrown;
    return false;
  }
}
