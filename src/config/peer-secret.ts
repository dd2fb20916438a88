import { randomBytes } from 'node:crypto';
import { statSync, writeFileSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { decodeText } from '../lib/decode-text.js';
import { modeOfOthers } from '../lib/files.js';
import type { Logger } from '../lib/logger.js';
import { isLoopback } from '../lib/names.js';
import { shellWord } from '../lib/shell.js';
import { PeerSecret, type Secrets } from '../tls/peer-secret.js';
import type { TlsPlan } from '../tls/port-tls.js';
import { readablePath, unreadable } from './credentials.js';
import { ConfigError } from './errors.js';
import type { OptionNames, OptionValues } from './options.js';
import type { HostPort } from './urls.js';

const MIN_CHARACTERS = 32;
const SECRET = /^(?=.*[\p{L}\p{N}])\S+$/u;

interface SecretOptions extends Pick<OptionValues, 'peerSecretFile' | 'peerSecretOptional'> {
  /** The secret itself, if an embedded node passes it as a string instead of naming a file. */
  readonly peerSecret?: string | undefined;
}

/**
 * Reads `--peer-secret-file`. Returns null if no secret is configured. Rejects with ConfigError.
 */
export async function openPeerSecret(
  { peerSecret, peerSecretFile: path, peerSecretOptional }: SecretOptions,
  logger: Logger,
): Promise<PeerSecret | null> {
  const open = (files: string[], read: () => Promise<Secrets>) =>
    PeerSecret.open({ files, read }, peerSecretOptional, logger);
  if (peerSecret !== undefined) {
    return open([], () => Promise.resolve(parse(peerSecret, 'cluster.secret')));
  }
  if (path === null) return null;
  const shown = `--peer-secret-file ${path}`;
  const readable = readablePath(path);
  const read = () =>
    readFile(readable).then(
      (bytes) => parse(decodeText(bytes), shown),
      (thrown: unknown) => Promise.reject(unreadable(shown, thrown)),
    );
  const first = await read();
  // Reload only a regular file, because a pipe can be read only once.
  return open([path], (await stat(readable)).isFile() ? read : () => Promise.resolve(first));
}

function parse(text: string, shown: string): Secrets {
  const lines = text.split('\n').map((line) => line.trim());
  const secrets = lines.filter((line) => line !== '' && !line.startsWith('#'));
  const invalid = secrets.find((line) => !SECRET.test(line));
  if (invalid !== undefined) {
    throw new ConfigError(
      `${shown}: line ${lines.indexOf(invalid) + 1} is not a secret, which has letters or digits ` +
        'and no white space; if it is a comment, begin it with "#"',
    );
  }
  const [first, second, third] = secrets;
  if (first === undefined) {
    throw new ConfigError(`${shown} has no secret; create one with: openssl rand -hex 32`);
  }
  if (third !== undefined) {
    throw new ConfigError(
      `${shown} has ${secrets.length} secrets, but it must have one, ` +
        'or two while the secret is being rotated',
    );
  }
  const short = secrets.find((secret) => Buffer.byteLength(secret) < MIN_CHARACTERS);
  if (short !== undefined) {
    throw new ConfigError(
      `${shown} has a secret of ${short.length} characters, ` +
        `expected at least ${MIN_CHARACTERS}; create one with: openssl rand -hex 32`,
    );
  }
  return second === undefined ? [first] : [first, second];
}

/** Creates a file with a random secret. */
export function createPeerSecret(path: string): void {
  writeFileSync(path, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600, flag: 'wx' });
}

export interface PeerPort extends SecretOptions {
  readonly listenPeerUrls: readonly HostPort[];
  readonly peerTls: TlsPlan;
}

/**
 * Looks for a peer URL that is reachable from other machines and accepts unauthenticated peers. If
 * there is one, returns it with advice on how to protect it. Otherwise returns null.
 */
export function unprotectedPeerUrl(
  { listenPeerUrls, peerTls, peerSecret, peerSecretFile, peerSecretOptional }: PeerPort,
  names: OptionNames,
): { readonly url: string; readonly remedy: string } | null {
  const open = listenPeerUrls.find(
    ({ host, isSecure, socketPath }) =>
      socketPath === null && !isLoopback(host) && !(isSecure && peerTls.requiresClientCertificate),
  );
  const hasSecret = peerSecretFile !== null || peerSecret !== undefined;
  if (open === undefined || (hasSecret && !peerSecretOptional)) return null;
  const remedy = hasSecret
    ? `remove ${names.peerSecretOptional} when all members have the secret`
    : `set ${names.peerSecretFile}, or use TLS with ${names.peerClientCertAuth}`;
  return { url: open.url, remedy };
}

/**
 * Warns if the peer port is unprotected, which lets anyone who can connect to it act as a member.
 * Also warns if other users can read the peer secret.
 */
export function* peerSecretWarnings(port: PeerPort, names: OptionNames): Iterable<string> {
  const open = unprotectedPeerUrl(port, names);
  if (open !== null) {
    yield (
      `${names.listenPeerUrls} ${open.url}: anybody who reaches this port can act as a ` +
      `member, and can then read and change all data; ${open.remedy}`
    );
  }
  const path = port.peerSecretFile;
  if (path !== null && isReadableByOthers(path)) {
    yield (
      `${names.peerSecretFile} ${path} is accessible to other users; ` +
      `run chmod 600 ${shellWord(path)}`
    );
  }
}

/**
 * Whether users other than the file's owner and group have any access to it. The group's access
 * does not count, because containers often read secrets through a group.
 */
function isReadableByOthers(path: string): boolean {
  try {
    return (modeOfOthers(statSync(path)) & 0o007) !== 0;
  } catch {
    return false; // `openPeerSecret` reports a missing or unreadable file
  }
}
