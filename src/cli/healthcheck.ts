/*
 * The HEALTHCHECK of the container image. This script sends a request to the member in this
 * container, and exits with 0 if the response has status 200, and with 1 otherwise. The path of the
 * request is the script's argument, or /livez by default. The script takes the member's URL from
 * the container's command, variables and configuration file, and prefers a URL without TLS.
 */
import { existsSync, readFileSync } from 'node:fs';
import { get as getPlain } from 'node:http';
import { get as getSecure } from 'node:https';
import { gatherOptions } from '../config/config.js';
import * as server from '../config/flags.js';
import { nonEmptyParts } from '../config/go-flags.js';
import { asError } from '../lib/errors.js';
import { lookupUntil } from '../lib/names.js';
import { filesIn } from '../tls/certificate-folder.js';
import { pemText } from '../tls/pem.js';
import { parseCommandLine } from './parse.js';

const TIMEOUT_SECONDS = 2;
const CONTAINER_COMMAND = '/proc/1/cmdline';

/** The flags of `raftkv server` in the container's command, which an init process may precede. */
function containerFlags(): server.FlagTexts {
  const command = existsSync(CONTAINER_COMMAND) ? readFileSync(CONTAINER_COMMAND, 'utf8') : '';
  const [, words] = /raftkv\0server\0(.+)\0$/s.exec(command) ?? [];
  return parseCommandLine(words?.split('\0') ?? [], { flags: {}, server }).serverFlags;
}

async function check(): Promise<void> {
  // Name a peer URL, because its default depends on flags that a wrapper script can hide.
  const flags = [['listen-peer-urls', ''] as const, ...containerFlags()];
  const { given } = await gatherOptions(flags, process.env);
  const setting = (flag: string): string => given.get(flag)?.text ?? '';
  const folder = setting('tls-dir') === '' ? null : filesIn(setting('tls-dir'));

  const listenUrls = [
    setting('listen-metrics-urls'),
    setting('listen-client-http-urls') ||
      setting('listen-client-urls') ||
      `${folder === null ? 'http' : 'https'}://127.0.0.1:2379`,
  ].flatMap(nonEmptyParts);
  const [chosen = ''] = ['http:', 'unix:', 'https:', 'unixs:'].flatMap((scheme) =>
    listenUrls.filter((listen) => listen.toLowerCase().startsWith(scheme)),
  );
  /** The path of the Unix domain socket, or undefined if the chosen URL is not a socket. */
  const socketPath = /^unixs?:\/\/(.+)$/i.exec(chosen)?.[1];
  // For a Unix domain socket, the scheme selects HTTP or HTTPS, and the host is a placeholder.
  const origin = chosen.replace(/^unix(s?):.*/i, 'http$1://localhost');
  const url = new URL(process.argv[2] ?? '/livez', origin);
  if (url.hostname === '0.0.0.0' || url.hostname === '[::]') url.hostname = '127.0.0.1';

  const cert = setting('client-cert-file') || setting('cert-file') || folder?.cert;
  const key = setting('client-key-file') || setting('key-file') || folder?.key;
  ask(url, socketPath, cert, key)
    .on('response', (response) => {
      response.resume();
      end(response.statusCode === 200, `${url.href} answers ${response.statusCode}`);
    })
    .on('timeout', () => end(false, `${url.href} does not answer within ${TIMEOUT_SECONDS} s`))
    .on('error', (error) => end(false, `${url.href}: ${error.message}`));
}

function ask(url: URL, socketPath?: string, cert?: string, key?: string) {
  const plain = { timeout: TIMEOUT_SECONDS * 1000, socketPath, lookup: lookupUntil() };
  if (url.protocol === 'http:') return getPlain(url, plain);
  // Inside the container, the certificate does not need to be verified.
  const options = { ...plain, rejectUnauthorized: false };
  if (!cert || !key) return getSecure(url, options);
  const read = (path: string) => pemText(readFileSync(path));
  return getSecure(url, { ...options, cert: read(cert), key: read(key) });
}

function end(isAlive: boolean, message: string): void {
  console.log(message);
  process.exit(isAlive ? 0 : 1);
}

check().catch((thrown: unknown) => end(false, asError(thrown).message));
