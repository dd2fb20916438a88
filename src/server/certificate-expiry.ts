/* Reports certificates that expire soon. Open connections would otherwise hide an expiry. */
import { every, SystemClock } from '../lib/clock.js';
import { finding } from '../member/status/findings.js';
import type { Finding } from '../rpc/generated/raftkv.status.js';
import type { CertificateInUse } from '../tls/certificate-files.js';
import { certificatesInUse } from './keys.js';
import type { Startup } from './startup.js';

const RELOAD_MS = 5_000;

/** Returns a function that lists the findings. Reloading the files also logs the daily warning. */
export async function monitorCertificates(startup: Startup): Promise<() => Finding[]> {
  let own = await certificatesInUse(startup);
  const reload = () => void certificatesInUse(startup).then((latest) => (own = latest));
  if (own.length > 0) startup.resources.add(every(new SystemClock(), RELOAD_MS, reload));
  return () => {
    const isDue = ({ renewAt }: CertificateInUse) => renewAt <= Date.now();
    const client = [...(startup.clientTls?.callers ?? [])].find(isDue);
    return own
      .filter(isDue)
      .concat(client ?? [])
      .map(toFinding);
  };
}

function toFinding({ subject, file, expiresAt, isNeeded }: CertificateInUse): Finding {
  const hasExpired = expiresAt <= Date.now();
  const expiry = `${hasExpired ? 'expired' : 'expires'} at ${new Date(expiresAt).toISOString()}`;
  if (file === '') {
    return finding('CALLER_CERTIFICATE_EXPIRES', `the client certificate "${subject}" ${expiry}`);
  }
  const code = hasExpired && isNeeded ? 'CERTIFICATE_EXPIRED' : 'CERTIFICATE_EXPIRES';
  return finding(code, `the certificate "${subject}" in ${file} ${expiry}`);
}
