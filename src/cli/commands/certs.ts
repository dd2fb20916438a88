import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { wholeNumber } from '../../config/option.js';
import { formatAddress } from '../../config/urls.js';
import { isLoopback } from '../../lib/names.js';
import { shellExport, shellWord } from '../../lib/shell.js';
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
import { parseArgument, parsed, pathFlag } from '../flags.js';
import { alignedLines, note, type Output, printable, writeOut, writeResult } from '../output.js';

/**
 * The path of the certificate folder on a member's machine. The command prints settings that use
 * this path, and tells the user to copy the folder there.
 */
const INSTALLED_FOLDER = '/etc/raftkv/tls';
const CLIENT_PORT = 2379;
const PEER_PORT = 2380;
const DEFAULT_VOTERS = 3;
const DEFAULT_DAYS = 365;

const dir = pathFlag(
  'directory that holds the certificate authority and the certificates',
  'certs',
);
const days = parsed(
  (text, name) => parseArgument(wholeNumber(1, AUTHORITY_DAYS), text, name),
  'number of days for which the certificates are valid',
  `${DEFAULT_DAYS}`,
);

/**
 * Checks the name of a certificate's owner. The name is used as a folder name and as the
 * certificate's common name, which RFC 5280 limits to 64 characters.
 */
function checkName(name: string): string {
  if (/^\w[\w.@-]{0,63}$/.test(name) && !/^ca\.(crt|key)$/.test(name)) return name;
  throw badArguments(
    `expected a name of at most 64 characters (ASCII letters, digits and . _ - @), ` +
      `found "${name}". ` +
      'A name must begin with a letter, a digit or _, and cannot be ca.crt or ca.key',
  );
}

/**
 * Parses `NAME=HOST,HOST` or `HOST,HOST`. In the second form, the first host is also the name.
 * @throws Failure
 */
function parseMember(text: string): CertificateOwner {
  const separator = text.indexOf('=');
  const hosts = text.slice(separator + 1).split(',');
  const wrong = hosts.find((host) => !isHost(host));
  if (wrong !== undefined) {
    throw badArguments(
      `${text}: expected a host name or an IP address, without scheme and port, found "${wrong}"`,
    );
  }
  const name = checkName(separator < 0 ? (hosts[0] ?? '') : text.slice(0, separator));
  // Refuse the name root, because the member's certificate would authenticate it as the root user,
  // who may do everything.
  if (name === 'root') {
    throw badArguments('a member cannot be named root; did you mean --clients root?');
  }
  return { name, hosts };
}

function isHost(text: string): boolean {
  if (isIP(text) !== 0) return !text.includes('%');
  return /^(\*\.)?[\w-]+(\.[\w-]+)*$/.test(text) && !/^[\d.]+$/.test(text);
}

function parseClients(text: string): CertificateOwner[] {
  return text === '' ? [] : text.split(',').map((name) => ({ name: checkName(name), hosts: [] }));
}

const isMember = ({ hosts }: CertificateOwner): boolean => hosts.length > 0;
/** Whether this is the wildcard certificate that all pods of the Helm chart share. */
const isForPods = ({ hosts }: CertificateOwner): boolean =>
  hosts.some((host) => host.startsWith('*.'));
const isForMachine = (holder: CertificateOwner): boolean => isMember(holder) && !isForPods(holder);

/**
 * Formats the instructions for using a certificate. For a member, the result is a configuration
 * file. For a client or the Helm chart, it is a list of shell commands.
 */
function formatSettings(own: Issued, all: readonly Issued[]): string {
  const { name, folder } = own;
  const addresses = (port: number) =>
    all.filter(isForMachine).map(({ hosts: [host = ''] }) => formatAddress(host, port));
  if (isForPods(own)) {
    return (
      `# For the Helm chart, with --set tls.existingSecret=${name}-tls:\n` +
      `kubectl create secret generic ${name}-tls --from-file=${shellWord(folder)}\n`
    );
  }
  const [host] = own.hosts;
  if (host === undefined) {
    const endpoints = addresses(CLIENT_PORT)
      .map((address) => `https://${address}`)
      .join();
    return (
      `# For the client ${name}:\n` +
      `${shellExport('RAFTKV_CERT_DIR', resolve(folder))}\n` +
      (endpoints && `${shellExport('RAFTKV_ENDPOINTS', endpoints)}\n`)
    );
  }
  const peers = addresses(PEER_PORT);
  const peerUrl = `https://${formatAddress(host, PEER_PORT)}`;
  const isLocal = isLoopback(host);
  return [
    `# For the member ${name}. Copy ${printable(folder)} to ${INSTALLED_FOLDER} on ${host}.\n`,
    `name: ${name}\n`,
    `tls-dir: ${INSTALLED_FOLDER}\n`,
    `listen-client-urls: https://${formatAddress(isLocal ? host : '0.0.0.0', CLIENT_PORT)}\n`,
    isLocal ? `listen-peer-urls: ${peerUrl}\n` : '',
    `initial-advertise-peer-urls: ${peerUrl}\n`,
    '# Each host in "join" must exist. The list is built from the certificate folders,\n' +
      "# so when you replace a member, delete the old member's folder.\n",
    `join: "${peers.join()}"\n`,
    peers.length < DEFAULT_VOTERS ? 'voters: 1\n' : '',
  ].join('');
}

const formatDay = (time: number | string) => new Date(time).toISOString().slice(0, 10);

interface Row extends Issued {
  /** Set only in the row of the certificate authority, not in those of members and clients. */
  readonly kind?: 'authority';
}

/** Prints the rows as a table, followed by `more`. With -w json, prints only the rows, as JSON. */
async function printList(globals: Globals, rows: readonly Row[], more: Output = []): Promise<void> {
  const list = rows.map((row) => ({
    name: row.name,
    kind: row.kind ?? (isMember(row) ? 'member' : 'client'),
    expiresAt: new Date(row.expiresAt).toISOString(),
    path: row.folder,
    hosts: row.hosts,
  }));
  const cells = list.map(({ name, kind, expiresAt, path, hosts }) => {
    const remark = Date.parse(expiresAt) <= Date.now() ? ' (expired)' : '';
    return [name, kind, formatDay(expiresAt) + remark, path, hosts.join()];
  });
  const table = await alignedLines([['NAME', 'KIND', 'EXPIRES', 'PATH', 'HOSTS'], ...cells]);
  return writeResult(globals, list, [...table, ...more]);
}

function warnIfShortened(authority: Authority, issued: readonly Issued[]): void {
  if (issued.every(({ expiresAt }) => expiresAt < authority.expiresAt)) return;
  note(
    `The authority expires on ${formatDay(authority.expiresAt)}, and so do these certificates. ` +
      'Switch to a new authority before that day.',
  );
}

function find(all: readonly Issued[], name: string, directory: string): Issued {
  const found = all.find((issued) => issued.name === name);
  if (found !== undefined) return found;
  const names = all.map((issued) => issued.name).join(', ') || 'none';
  throw badArguments(`directory ${directory} has no certificate for ${name}; it has ${names}`);
}

const create = defineCommand({
  usage: 'certs create [members...]',
  description:
    'Creates certificates for members and clients, and prints their settings. ' +
    'Also creates a certificate authority, unless --dir already contains one. Specify each ' +
    'member as NAME=HOST, or as NAME=HOST,HOST,... if it has several host names or IP addresses. ' +
    'The other members connect to the first host. Existing files are never overwritten.',
  flags: {
    clients: parsed(parseClients, 'comma-separated client names, which are also the user names'),
    dir,
    days,
  },
  examples: [
    'raftkv certs create n1=h1 n2=h2 n3=h3,10.0.0.3 --clients root',
    'raftkv certs create --clients alice  # one more client',
  ],
  async run({ args, flags, globals }) {
    const holders = [...args.map(parseMember), ...flags.clients];
    const names = holders.map(({ name }) => name);
    if (names.length === 0) {
      throw badArguments(
        'you must name members or clients, for example: ' +
          'raftkv certs create n1=h1 n2=h2 --clients root',
      );
    }
    for (const [position, name] of names.entries()) {
      if (names.indexOf(name) < position) throw badArguments(`${name} is given twice`);
      const folder = join(flags.dir, name);
      if (existsSync(folder)) {
        throw badArguments(
          `${folder} exists; use \`raftkv certs renew\`, or delete that folder to get a new key`,
        );
      }
    }
    if (!Authority.isIn(flags.dir)) {
      await Authority.create(flags.dir);
      note(
        `Created a new authority. Keep ${authorityFiles(flags.dir).key} secret, and back it up: ` +
          'you need it to renew certificates. The members do not need this file.',
      );
    }
    const authority = await Authority.open(flags.dir);
    for (const holder of holders) await authority.issue(holder, flags.days);
    const all = await listIssued(flags.dir);
    const created = names.map((name) => find(all, name, flags.dir));
    const settings = created.map((own) => `\n${formatSettings(own, all)}`);
    await printList(globals, created, settings);
    warnIfShortened(authority, created);
  },
});

const renew = defineCommand({
  usage: 'certs renew [names...]',
  description:
    'Renews the named certificates, or all certificates if no name is given. Keeps the private ' +
    'keys, so only tls.crt changes. To replace the hosts of a member as well, specify it as ' +
    'NAME=HOST,HOST.',
  flags: { dir, days },
  examples: ['raftkv certs renew', 'raftkv certs renew n3=h3,h9  # before n3 moves to h9'],
  async run({ args, flags, globals }) {
    const authority = await Authority.open(flags.dir);
    const before = await listIssued(flags.dir);
    const parseOwner = (text: string): CertificateOwner => {
      if (!text.includes('=')) return find(before, text, flags.dir);
      const member = parseMember(text);
      if (isMember(find(before, member.name, flags.dir))) return member;
      throw badArguments(`${member.name} is a client, which has no hosts`);
    };
    const holders = args.length === 0 ? before : args.map(parseOwner);
    for (const holder of holders) await authority.renew(holder, flags.days);
    const after = await listIssued(flags.dir);
    const renewed = holders.map(({ name }) => find(after, name, flags.dir));
    const advice = '\nCopy each tls.crt to the member or client that uses it.\n';
    await printList(globals, renewed, [advice]);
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
    const authority: Row = { name: 'ca', kind: 'authority', expiresAt, folder: path, hosts: [] };
    await printList(globals, [authority, ...(await listIssued(flags.dir))]);
  },
});

const settings = defineCommand({
  usage: 'certs settings <name>',
  description:
    'Prints the settings for a certificate. For a member, the output is a configuration file for ' +
    '`raftkv server`. For a client, the output is a list of shell commands.',
  flags: { dir },
  examples: ['raftkv certs settings n1 > n1.yaml', 'eval "$(raftkv certs settings root)"'],
  async run({ args: [name = ''], flags }) {
    const all = await listIssued(flags.dir);
    await writeOut([formatSettings(find(all, name, flags.dir), all)]);
  },
});

const exportForBrowser = defineCommand({
  usage: 'certs export <name>',
  description:
    'Exports a certificate and its key for use in a browser. Writes the PKCS #12 file <name>.p12 ' +
    'to --dir, and prints the password that was generated for the file.',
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
