import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { targetAddress } from '../../config/srv.js';
import { isLoopback } from '../../config/urls.js';
import {
  Authority,
  AUTHORITY_DAYS,
  authorityFiles,
  type CertificateOwner,
  exportIssued,
  type Issued,
  listIssued,
  readCertificate,
} from '../../tls/authority.js';
import { type Command, defineCommand, type Globals } from '../command.js';
import { badArguments } from '../failure.js';
import { parsed, value } from '../flags.js';
import { alignedText, jsonLine } from '../print.js';
import { note, writeOut } from '../stdio.js';
import { parseWholeNumber } from '../values.js';

/** Where the printed settings expect a member's certificate folder on that member's machine. */
const INSTALLED_FOLDER = '/etc/raftkv/tls';
const CLIENT_PORT = 2379;
const PEER_PORT = 2380;
const DEFAULT_VOTERS = 3;
const DEFAULT_DAYS = 365;

const dir = value('directory of the authority and the certificates', 'certs');
const days = parsed(
  daysOf,
  'number of days for which the certificates are valid',
  `${DEFAULT_DAYS}`,
);

function daysOf(text: string): number {
  const count = parseWholeNumber(text);
  if (count >= 1 && count <= AUTHORITY_DAYS) return count;
  throw badArguments(`--days: expected a number from 1 to ${AUTHORITY_DAYS}, found ${text}`);
}

/**
 * The name is used as a folder name and as a common name, which has at most 64 characters (RFC
 * 5280).
 */
function checkName(name: string): string {
  if (/^\w[\w.@-]{0,63}$/.test(name) && !/^ca\.(crt|key)$/.test(name)) return name;
  throw badArguments(`expected a name of at most 64 letters, digits and . _ - @, found "${name}"`);
}

/** Parses `NAME=HOST,HOST`, or `HOST,HOST` whose first host is also the name. @throws Failure */
function memberOf(text: string): CertificateOwner {
  const separator = text.indexOf('=');
  const hosts = text.slice(separator + 1).split(',');
  const wrong = hosts.find((host) => !isHost(host));
  if (wrong !== undefined) {
    throw badArguments(
      `${text}: expected a host name or an IP address, without scheme and port, found "${wrong}"`,
    );
  }
  const name = checkName(separator < 0 ? (hosts[0] ?? '') : text.slice(0, separator));
  // The member's certificate would authenticate it as root, who may do everything.
  if (name === 'root') {
    throw badArguments('a member cannot be named root; did you mean --clients root?');
  }
  return { name, hosts };
}

function isHost(text: string): boolean {
  if (isIP(text) !== 0) return !text.includes('%');
  return /^(\*\.)?[\w-]+(\.[\w-]+)*$/.test(text) && !/^[\d.]+$/.test(text);
}

function clientsOf(text: string): CertificateOwner[] {
  return text === '' ? [] : text.split(',').map((name) => ({ name: checkName(name), hosts: [] }));
}

const isMember = ({ hosts }: CertificateOwner): boolean => hosts.length > 0;
/** All pods of the Helm chart share a certificate with a wildcard. */
const isForPods = ({ hosts }: CertificateOwner): boolean =>
  hosts.some((host) => host.startsWith('*.'));
const isForMachine = (holder: CertificateOwner): boolean => isMember(holder) && !isForPods(holder);

function addressOf({ hosts: [host = ''] }: CertificateOwner, port: number): string {
  return targetAddress({ host, port });
}

function shellWord(text: string): string {
  return /^[\w.,:@/-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** How to use a certificate: a configuration file for a member, shell commands otherwise. */
function settingsOf(own: Issued, all: readonly Issued[]): string[] {
  const { name, folder, hosts } = own;
  const members = all.filter(isForMachine);
  if (isForPods(own)) {
    return [
      `# For the Helm chart, with --set tls.existingSecret=${name}-tls:`,
      `kubectl create secret generic ${name}-tls --from-file=${shellWord(folder)}`,
    ];
  }
  if (!isMember(own)) {
    const endpoints = members.map((member) => `https://${addressOf(member, CLIENT_PORT)}`);
    return [
      `# For the client ${name}:`,
      `export RAFTKV_CERT_DIR=${shellWord(resolve(folder))}`,
      ...(members.length === 0 ? [] : [`export RAFTKV_ENDPOINTS=${shellWord(endpoints.join())}`]),
    ];
  }
  const [host = ''] = hosts;
  const listenHost = isLoopback(host) ? host : '0.0.0.0';
  const listenUrl = (port: number) => `https://${targetAddress({ host: listenHost, port })}`;
  return [
    `# For the member ${name}. Copy ${folder} to ${INSTALLED_FOLDER} on ${host}.`,
    `name: ${name}`,
    `tls-dir: ${INSTALLED_FOLDER}`,
    `listen-client-urls: ${listenUrl(CLIENT_PORT)}`,
    ...(listenHost === '0.0.0.0' ? [] : [`listen-peer-urls: ${listenUrl(PEER_PORT)}`]),
    `initial-advertise-peer-urls: https://${addressOf(own, PEER_PORT)}`,
    '# Each of these must exist. When you replace a member, delete its folder.',
    `join: "${members.map((member) => addressOf(member, PEER_PORT)).join()}"`,
    ...(members.length < DEFAULT_VOTERS ? ['voters: 1'] : []),
  ];
}

const dayOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

interface Row {
  readonly name: string;
  readonly kind: 'authority' | 'member' | 'client';
  readonly expiresAt: number;
  readonly path: string;
  readonly hosts: readonly string[];
}

function rowOf(issued: Issued): Row {
  const { name, expiresAt, folder: path, hosts } = issued;
  return { name, kind: isMember(issued) ? 'member' : 'client', expiresAt, path, hosts };
}

/** @param more text after the table, unless the format is JSON */
async function printList({ format }: Globals, rows: readonly Row[], more = ''): Promise<void> {
  if (format === 'json') {
    const list = rows.map((row) => ({ ...row, expiresAt: new Date(row.expiresAt).toISOString() }));
    await writeOut(jsonLine(list));
    return;
  }
  const cells = rows.map(({ name, kind, expiresAt, path, hosts }) => {
    const end = `${dayOf(expiresAt)}${expiresAt <= Date.now() ? ' (expired)' : ''}`;
    return [name, kind, end, path, hosts.join()];
  });
  await writeOut([alignedText([['NAME', 'KIND', 'EXPIRES', 'PATH', 'HOSTS'], ...cells]), more]);
}

function warnIfShortened(authority: Authority, issued: readonly Issued[]): void {
  if (issued.every(({ expiresAt }) => expiresAt < authority.expiresAt)) return;
  note(
    `The authority expires on ${dayOf(authority.expiresAt)}, and so do these certificates. ` +
      'Change to a new authority before that day.',
  );
}

function find(all: readonly Issued[], name: string, directory: string): Issued {
  const found = all.find((issued) => issued.name === name);
  if (found !== undefined) return found;
  const names = all.map((issued) => issued.name).join(', ') || 'none';
  throw badArguments(`${directory} has no certificate for ${name}; it has ${names}`);
}

const create = defineCommand({
  usage: 'certs create [members...]',
  description:
    'Creates certificates for members and clients, and prints their settings. ' +
    'Also creates an authority, unless --dir has one. A member is NAME=HOST, with further ' +
    'host names and IP addresses after commas. The other members use the first one. ' +
    'Never replaces a file.',
  flags: {
    clients: parsed(clientsOf, 'comma-separated names of clients, which are also their users'),
    dir,
    days,
  },
  examples: [
    'raftkv certs create n1=h1 n2=h2 n3=h3,10.0.0.3 --clients root',
    'raftkv certs create --clients alice  # one more client',
  ],
  async run({ args, flags, globals }) {
    const holders = [...args.map(memberOf), ...flags.clients];
    const names = holders.map(({ name }) => name);
    if (names.length === 0) {
      throw badArguments('name members or clients: raftkv certs create n1=h1 n2=h2 --clients root');
    }
    for (const [position, name] of names.entries()) {
      if (names.indexOf(name) < position) throw badArguments(`${name} is given twice`);
      const folder = join(flags.dir, name);
      if (existsSync(folder)) {
        throw badArguments(
          `${folder} exists; use \`raftkv certs renew\`, or delete it to get a new key`,
        );
      }
    }
    if (!Authority.isIn(flags.dir)) {
      await Authority.create(flags.dir);
      note(
        `Created a new authority. Keep ${authorityFiles(flags.dir).key} secret, and back it up: ` +
          'you need it to renew certificates. No member needs it.',
      );
    }
    const authority = await Authority.open(flags.dir);
    for (const holder of holders) await authority.issue(holder, flags.days);
    const all = await listIssued(flags.dir);
    const created = names.map((name) => find(all, name, flags.dir));
    const settings = created.map((own) => `\n${settingsOf(own, all).join('\n')}\n`);
    await printList(globals, created.map(rowOf), settings.join(''));
    warnIfShortened(authority, created);
  },
});

const renew = defineCommand({
  usage: 'certs renew [names...]',
  description:
    'Renews the certificates with these names, or all. Keeps the keys, so only tls.crt ' +
    'changes. NAME=HOST,HOST also replaces the hosts of a member.',
  flags: { dir, days },
  examples: ['raftkv certs renew', 'raftkv certs renew n3=h3,h9  # before n3 moves to h9'],
  async run({ args, flags, globals }) {
    const authority = await Authority.open(flags.dir);
    const before = await listIssued(flags.dir);
    const holderOf = (text: string): CertificateOwner => {
      if (!text.includes('=')) return find(before, text, flags.dir);
      const member = memberOf(text);
      if (isMember(find(before, member.name, flags.dir))) return member;
      throw badArguments(`${member.name} is a client, which has no hosts`);
    };
    const holders = args.length === 0 ? before : args.map(holderOf);
    for (const holder of holders) await authority.renew(holder, flags.days);
    const after = await listIssued(flags.dir);
    const renewed = holders.map(({ name }) => find(after, name, flags.dir));
    const advice = '\nCopy each tls.crt to the member or client that uses it.\n';
    await printList(globals, renewed.map(rowOf), advice);
    warnIfShortened(authority, renewed);
  },
});

const list = defineCommand({
  usage: 'certs list',
  description: 'Lists the authority and its certificates, with the day on which each expires',
  flags: { dir },
  examples: ['raftkv certs list'],
  async run({ flags, globals }) {
    const path = authorityFiles(flags.dir).cert;
    const expiresAt = Date.parse((await readCertificate(path)).validTo);
    const authority: Row = { name: 'ca', kind: 'authority', expiresAt, path, hosts: [] };
    await printList(globals, [authority, ...(await listIssued(flags.dir)).map(rowOf)]);
  },
});

const settings = defineCommand({
  usage: 'certs settings <name>',
  description:
    'Prints the settings for a certificate. For a member, this is a configuration file of ' +
    '`raftkv server`; for a client, commands for a shell.',
  flags: { dir },
  examples: ['raftkv certs settings n1 > n1.yaml', 'eval "$(raftkv certs settings root)"'],
  async run({ args: [name = ''], flags }) {
    const all = await listIssued(flags.dir);
    await writeOut([`${settingsOf(find(all, name, flags.dir), all).join('\n')}\n`]);
  },
});

const exportForBrowser = defineCommand({
  usage: 'certs export <name>',
  description:
    'Exports a certificate with its key for a browser. Writes the PKCS #12 file <name>.p12 ' +
    'to --dir, and prints its new password.',
  flags: { dir },
  examples: ['raftkv certs export root'],
  async run({ args: [name = ''], flags }) {
    const path = join(flags.dir, `${name}.p12`);
    const password = await exportIssued(find(await listIssued(flags.dir), name, flags.dir), path);
    note(
      `Import ${authorityFiles(flags.dir).cert} into the browser as an authority, ` +
        `and ${path} as your certificate, with this password:`,
    );
    await writeOut([`${password}\n`]);
  },
});

export const certsCommands: readonly Command[] = [create, renew, list, settings, exportForBrowser];
