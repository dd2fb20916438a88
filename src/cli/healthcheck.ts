/*
 * The HEALTHCHECK of the container image. This script sends a request to the member in this
 * container, and exits with 0 if the response has status 200, and with 1 otherwise. The path of the
 * request is the script's argument, or /livez by default. The script takes the member's URL from
 * the RAFTKV_* environment variables, and prefers a URL without TLS.
 */
import { readFileSync } from 'node:fs';
import { get as getPlain } from 'node:http';
import { get as getSecure } from 'node:https';
import { lookupUntil } from '../lib/names.js';
import { filesIn } from '../tls/certificate-folder.js';

const TIMEOUT_SECONDS = 2;

const setting = (name: string): string => process.env[name] ?? '';

const folder = setting('RAFTKV_TLS_DIR') === '' ? null : filesIn(setting('RAFTKV_TLS_DIR'));

const listenUrls = [
  setting('RAFTKV_LISTEN_METRICS_URLS'),
  setting('RAFTKV_LISTEN_CLIENT_HTTP_URLS') ||
    setting('RAFTKV_LISTEN_CLIENT_URLS') ||
    `${folder === null ? 'http' : 'https'}://127.0.0.1:2379`,
]
  .flatMap((urls) => urls.split(','))
  .map((listen) => listen.trim());
const [chosen = ''] = ['http:', 'unix:', 'https:', 'unixs:'].flatMap((scheme) =>
  listenUrls.filter((listen) => listen.toLowerCase().startsWith(scheme)),
);
/** The path of the Unix domain socket, or undefined if the chosen URL is not a socket. */
const socketPath = /^unixs?:\/\/(.+)$/i.exec(chosen)?.[1];
// For a Unix domain socket, the scheme selects HTTP or HTTPS, and the host is a placeholder.
const origin = chosen.replace(/^unix(s?):.*/i, 'http$1://localhost');
const url = new URL(process.argv[2] ?? '/livez', origin);
if (url.hostname === '0.0.0.0' || url.hostname === '[::]') url.hostname = '127.0.0.1';

const plain = { timeout: TIMEOUT_SECONDS * 1000, socketPath, lookup: lookupUntil() };

function ask() {
  if (url.protocol === 'http:') return getPlain(url, plain);
  // Inside the container, the certificate does not need to be verified.
  const options = { ...plain, rejectUnauthorized: false };
  const cert = setting('RAFTKV_CLIENT_CERT_FILE') || setting('RAFTKV_CERT_FILE') || folder?.cert;
  const key = setting('RAFTKV_CLIENT_KEY_FILE') || setting('RAFTKV_KEY_FILE') || folder?.key;
  if (!cert || !key) return getSecure(url, options);
  return getSecure(url, { ...options, cert: readFileSync(cert), key: readFileSync(key) });
}

try {
  ask()
    .on('response', (response) => {
      response.resume();
      end(response.statusCode === 200, `${url.href} answers ${response.statusCode}`);
    })
    .on('timeout', () => end(false, `${url.href} does not answer within ${TIMEOUT_SECONDS} s`))
    .on('error', (error) => end(false, `${url.href}: ${error.message}`));
} catch (thrown) {
  end(false, `${url.href}: ${String(thrown)}`);
}

function end(isAlive: boolean, message: string): void {
  console.log(message);
  process.exit(isAlive ? 0 : 1);
}
