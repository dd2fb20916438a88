import { join } from 'node:path';

/**
 * The paths of three PEM files, which contain a certificate, its key, and the certificates of the
 * trusted authorities.
 */
export interface CertificateFolder {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

/**
 * Returns the paths of the files in a folder that was created by `raftkv certs`, or that is passed
 * to `--tls-dir` or `--cert-dir`. The file names are the ones that Kubernetes and cert-manager use
 * in a Secret.
 */
export function filesIn(folder: string): CertificateFolder {
  return {
    cert: join(folder, 'tls.crt'),
    key: join(folder, 'tls.key'),
    ca: join(folder, 'ca.crt'),
  };
}
