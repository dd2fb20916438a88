import * as fs from 'node:fs';
import { open } from 'node:fs/promises';
import { connect } from 'node:net';
import { join, resolve } from 'node:path';
import { ClientError, hasReason } from '../client/errors.js';
import { NO_RESTORE } from '../config/backups.js';
import { ConfigError } from '../config/errors.js';
import { parseAddress } from '../config/self-management.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import { type HostPort, parseS3Url, parseUrl } from '../config/urls.js';
import { asError } from '../lib/errors.js';
import { modeOfOthers, withParents } from '../lib/files.js';
import { sendRequest } from '../lib/http.js';
import { formatId } from '../lib/ids.js';
import { MIN_FREE_BYTES } from '../lib/limits.js';
import { lookupUntil } from '../lib/names.js';
import { shownName } from '../member/status/checks.js';
import { notAnswering } from '../member/status/verdict.js';
import { descriptorLimit } from '../net/descriptors.js';
import { identityAtStart } from '../server/data-directory.js';
import { requireLogDirectory } from '../storage/data-directory.js';
import { tryBackupDir } from './backup-checks.js';
import { askEndpoints, type ClusterReport, type MemberView, viewCluster } from './cluster-view.js';
import type { Globals, Invocation } from './command.js';
import { explainEndpoint, Failure } from './failure.js';
import { globalFlags } from './globals.js';
import {
  type CertificateEnd,
  checkKeyFiles,
  ownClientTls,
  ownEndpoint,
  readConfig,
} from './installation.js';
import { humanBytes } from './print.js';
import { requireFreePort } from './processes.js';
import { WaitingError } from './waiting.js';

/** The result of a check. */
export interface Finding {
  readonly check: string;
  /**
   * The level `error` means that the member cannot start or the cluster does not work correctly.
   */
  readonly level: 'ok' | 'warning' | 'error';
  readonly found: string;
  /** How to fix it. */
  readonly advice: string;
}

const finding =
  (level: Finding['level']) =>
  (check: string, found: string, advice = ''): Finding => ({ check, level, found, advice });
const ok = finding('ok');
const warning = finding('warning');
const error = finding('error');

/** Runs a check, and turns anything that it throws into an error finding. */
async function attempt(
  check: string,
  advice: string,
  work: () => Promise<readonly Finding[]>,
): Promise<readonly Finding[]> {
  try {
    return await work();
  } catch (thrown) {
    return [error(check, asError(thrown).message, advice)];
  }
}

/**
 * Checks this machine and the cluster. If options of `raftkv server` are given, it also checks that
 * member's installation.
 */
export async function examine(call: Invocation): Promise<readonly Finding[]> {
  const { globals } = call;
  const findings = checkDescriptors();
  const hasMember = call.args.length > 0 || call.serverFlags.length > 0;
  if (!hasMember) return [...findings, ...(await checkCluster(globals, error))];
  let found: Found | null = null;
  const checked = await attempt('configuration', '', async () => {
    const read = await readConfig(call);
    const memberId = (await identityAtStart(read.config))?.memberId ?? null;
    found = { config: read.config, memberId };
    const warnings = read.warnings.map((found) => warning('configuration', found));
    const id = memberId === null ? 'has not joined yet' : formatId(memberId);
    return [ok('configuration', `member ${read.config.name} (${id})`), ...warnings];
  });
  findings.push(...checked);
  return found === null ? findings : [...findings, ...(await checkMember(found, globals))];
}

interface Found {
  readonly config: ServerConfig;
  /** Null for a replica that has not joined yet. */
  readonly memberId: bigint | null;
}

async function checkMember({ config, memberId }: Found, globals: Globals): Promise<Finding[]> {
  const isDefault = globals.endpoints.join() === globalFlags.endpoints.default;
  const endpoint = ownEndpoint(config);
  const own = { ...globals, tls: globals.tls ?? ownClientTls(config, endpoint) };
  const answer = (await askEndpoints(own, [endpoint])).get(endpoint);
  // A running member occupies its own ports, so they are checked only if it is stopped. With
  // authentication enabled, a running member may reject the call, or reject the login if it has no
  // leader.
  const isRunning =
    answer instanceof Error
      ? isRejection(answer) || hasReason(answer, 'NO_LEADER') || answer instanceof WaitingError
      : answer?.header.memberId === memberId;
  const cluster = isDefault ? { ...own, endpoints: [endpoint] } : own;
  const lacksUser = globals.auth === undefined && globals.tls === null && isRejection(answer);
  return [
    ...(await attempt('certificates', '', async () =>
      (await checkKeyFiles(config)).map(judgeCertificate),
    )),
    ...(await checkDirectory(config.dataDir, config.quotaBytes)),
    ...(config.walDir === null ? [] : await checkDirectory(config.walDir, 0)),
    ...(await attempt(
      'log',
      'see docs/how-to/run-a-member.md, "The log on a disk of its own"',
      async () => {
        await requireLogDirectory(config.dataDir, config.walDir);
        return [];
      },
    )),
    ...(await tryBackupDir(config)).map((found) => ({ ...found, check: 'backups' })),
    ...checkRestoreSource(config),
    ...(isRunning ? [] : await checkPorts(config)),
    ...(await checkPeers(config, globals.dialTimeoutMs)),
    ...(lacksUser
      ? [warning('cluster', 'the member runs; the cluster was not checked', USER_ADVICE)]
      : await checkCluster(cluster, isRunning || !isDefault ? error : warning)),
  ];
}

const USER_ADVICE = 'authentication is enabled: use --user or --cert-dir';

function isRejection(thrown: unknown): boolean {
  return thrown instanceof ClientError && thrown.code === 'CLIENT_REJECTED';
}

const ENOUGH_DESCRIPTORS = 10_000;

export function checkDescriptors(limit = descriptorLimit()): Finding[] {
  if (limit === Infinity) return [];
  if (limit >= ENOUGH_DESCRIPTORS) return [ok('open files', `limit ${limit}`)];
  const advice =
    `raise it to at least ${ENOUGH_DESCRIPTORS} (ulimit -n, or LimitNOFILE= in systemd): ` +
    'each client needs one';
  return [warning('open files', `limit ${limit}`, advice)];
}

const RENEW_BEFORE_MS = 30 * 86_400_000;

function judgeCertificate({ option, path, expiresAt }: CertificateEnd): Finding {
  const found = `${option} ${path} expires at ${new Date(expiresAt).toISOString()}`;
  if (expiresAt - Date.now() > RENEW_BEFORE_MS) return ok('certificates', found);
  return warning(
    'certificates',
    found,
    'renew it (`raftkv certs renew`) and replace the file; a restart is not necessary',
  );
}

const LEAST_FREE_BYTES = 2 * MIN_FREE_BYTES;
/** File system types of statfs(2) on Linux. */
const UNFIT_FILE_SYSTEMS: ReadonlyMap<number, string> = new Map([
  [0x01021994, 'is in memory (tmpfs): its data is lost when the machine restarts'],
  [0x6969, 'is on NFS, whose syncs and locks are unreliable'],
  [0x794c7630, 'is in the container file system (overlayfs): its data is lost with the container'],
]);

/** @param quotaBytes the maximum size of the data. Null: no limit */
function checkDirectory(directory: string, quotaBytes: number | null): Promise<readonly Finding[]> {
  const check = 'data directory';
  const path = resolve(directory);
  return attempt(
    check,
    'change its owner, or run this command as the user of the member',
    async () => {
      const existing = withParents(path).find((one) => fs.existsSync(one)) ?? path;
      fs.accessSync(existing, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK);
      const findings = [
        ok(check, existing === path ? `${path} can be written` : `${path} will be created`),
      ];
      const mode = fs.statSync(existing).mode & 0o777;
      if (existing === path && modeOfOthers({ mode }) !== 0) {
        findings.push(
          warning(
            check,
            `${path} is accessible to other users (mode ${mode.toString(8)})`,
            `chmod 700 ${path}`,
          ),
        );
      }
      const { bavail, bsize, type } = fs.statfsSync(existing);
      const unfit = UNFIT_FILE_SYSTEMS.get(type);
      if (unfit !== undefined) {
        findings.push(warning(check, `${path} ${unfit}`, 'use a local disk'));
      }
      const free = `${humanBytes(bavail * bsize)} at ${path}`;
      if (bavail * bsize < LEAST_FREE_BYTES) {
        findings.push(error('free space', free, 'a member stops when its disk is full'));
      } else if (bavail * bsize < (quotaBytes ?? 0)) {
        findings.push(
          warning(
            'free space',
            `${free} is less than the quota`,
            'free disk space, or lower --quota-backend-bytes',
          ),
        );
      } else {
        findings.push(ok('free space', free));
      }
      return [...findings, judgeDisk(await measureSyncs(existing), existing)];
    },
  );
}

/** This is only a warning, because the file or folder needs to exist on just one member. */
function checkRestoreSource({ restoreFrom }: ServerConfig): Finding[] {
  if (restoreFrom === null || parseS3Url(restoreFrom) !== null) return [];
  if (restoreFrom === NO_RESTORE || fs.existsSync(restoreFrom)) return [];
  const advice =
    'members without data wait until one of them has it: put the backup there, ' +
    'or create the folder if the cluster is new';
  return [warning('restore-from', `${resolve(restoreFrom)} does not exist`, advice)];
}

/** The latencies of synced writes in milliseconds. */
async function measureSyncs(directory: string): Promise<number[]> {
  const scratch = fs.mkdtempSync(join(directory, '.doctor-'));
  try {
    const file = await open(join(scratch, 'probe'), 'w');
    const times: number[] = [];
    for (let write = 0; write < 20; write++) {
      const began = performance.now();
      await file.write(Buffer.alloc(4096));
      await file.datasync();
      times.push(performance.now() - began);
    }
    await file.close();
    return times;
  } finally {
    fs.rmSync(scratch, { recursive: true });
  }
}

/** etcd recommends this limit. */
const MOST_MEDIAN_MS = 10;

export function judgeDisk(timesMs: readonly number[], directory: string): Finding {
  const median = timesMs.toSorted((a, b) => a - b)[Math.floor(timesMs.length / 2)] ?? 0;
  const found = `a synced write at ${directory} takes ${median.toFixed(1)} ms`;
  if (median <= MOST_MEDIAN_MS) return ok('disk', found);
  return warning(
    'disk',
    found,
    `use a faster or a dedicated disk, with a latency below ${MOST_MEDIAN_MS} ms`,
  );
}

async function checkPorts(config: ServerConfig): Promise<readonly Finding[]> {
  const urls = [...config.listenPeerUrls, ...clientSideUrls(config)];
  const findings = urls.map(({ url, host, port, socketPath }) =>
    attempt(
      'port',
      `find the process with \`ss -ltnp sport = :${port}\`, or use another address`,
      async () => {
        if (socketPath !== null) return [];
        await requireFreePort(host, port);
        return [ok('port', `${url} is free`)];
      },
    ),
  );
  return (await Promise.all(findings)).flat();
}

/** Checks the connections to the other members in --initial-cluster, or to those in --join. */
function checkPeers(config: ServerConfig, timeoutMs: number): Promise<readonly Finding[]> {
  return Promise.all(
    peersOf(config).map(async ({ name, address }) => {
      const failure = await connectFailure(address, timeoutMs);
      if (failure === null) return ok('peer', `${name} accepts connections at ${address.url}`);
      const advice = 'start it, or check DNS, routes and firewalls';
      return warning('peer', `${name} cannot be reached at ${address.url}: ${failure}`, advice);
    }),
  );
}

function peersOf(config: ServerConfig): { readonly name: string; readonly address: HostPort }[] {
  const { name: own, bootstrap, listenPeerUrls } = config;
  if (config.join.length > 0) {
    const isSecure = listenPeerUrls.some(({ url }) => url.startsWith('https:'));
    return config.join.map((text) => ({
      name: 'a replica',
      address: parseAddress('--join', text, isSecure),
    }));
  }
  if (bootstrap instanceof ConfigError) return []; // a member with data does not use the flag
  return bootstrap.members
    .filter(({ name }) => name !== own)
    .flatMap(({ name, peerURLs }) =>
      peerURLs.map((url) => ({ name, address: parseUrl('peer', url) })),
    );
}

function connectFailure(
  { host, port, socketPath }: HostPort,
  timeoutMs: number,
): Promise<string | null> {
  return new Promise((done) => {
    const lookup = lookupUntil(AbortSignal.timeout(timeoutMs));
    const socket = connect(socketPath === null ? { host, port, lookup } : { path: socketPath });
    const end = (failure: string | null): void => {
      socket.destroy();
      done(failure);
    };
    socket.setTimeout(timeoutMs, () => end(`no answer within ${timeoutMs} ms`));
    socket.once('connect', () => end(null)).once('error', ({ message }) => end(message));
  });
}

/**
 * Checks members, versions, alarms and clocks.
 *
 * @param unavailable makes the finding if no member answers
 */
async function checkCluster(
  globals: Globals,
  unavailable: typeof error,
): Promise<readonly Finding[]> {
  let cluster: ClusterReport;
  try {
    cluster = await viewCluster(globals);
  } catch (thrown) {
    if (thrown instanceof Failure) return [error('cluster', thrown.message)];
    const found = `${globals.endpoints.join()}: ${explainEndpoint(thrown)}`;
    const advice = isRejection(thrown) ? '' : 'start the members, or set --endpoints';
    return [unavailable('cluster', found, advice)];
  }
  const serving = cluster.members.filter(({ status, endpoint }) => status && endpoint !== '');
  const more = await Promise.all([
    checkClientUrls(serving, globals),
    ...serving.map(({ endpoint }) => checkClock(endpoint, globals.dialTimeoutMs)),
  ]);
  return [...showVerdict(cluster), ...more.flat()];
}

/** Clients that take their endpoints from the member list need these URLs. */
async function checkClientUrls(views: readonly MemberView[], globals: Globals): Promise<Finding[]> {
  const answers = await askEndpoints(
    globals,
    views.map(({ endpoint }) => endpoint),
  );
  const absent = views.filter(({ id, endpoint }) => {
    const answer = answers.get(endpoint);
    // A member that demands a login has still responded.
    return answer instanceof Error ? !isRejection(answer) : answer?.header.memberId !== id;
  });
  if (absent.length === 0) return [];
  const names = absent.map(shownName);
  const urls = absent.map(({ endpoint }) => endpoint).join(', ');
  const advice =
    'this is normal behind a forwarded port; otherwise check --advertise-client-urls and firewalls';
  return [warning('client URLs', `from here, ${notAnswering(names)} at ${urls}`, advice)];
}

/**
 * Returns the cluster's findings. For a member without a status, it adds why this command got no
 * response from it.
 */
function showVerdict({ verdict, members }: ClusterReport): Finding[] {
  return [verdict.summary, ...verdict.findings].map((one) => {
    const { severity, subject, memberIds, message, remedy } = one;
    const reason = subject === 'member' && members.find(({ id }) => id === memberIds[0])?.error;
    const level = severity === 'ok' || severity === 'warning' ? severity : 'error';
    return finding(level)(subject, reason ? `${message}: ${reason}` : message, remedy);
  });
}

const TOLERATED_SECONDS = 5;

/**
 * Compares the clock of a member with ours, by the Date header of its HTTP responses. Skips members
 * with TLS.
 */
async function checkClock(endpoint: string, timeoutMs: number): Promise<Finding[]> {
  if (!endpoint.startsWith('http:')) return [];
  const signal = AbortSignal.timeout(timeoutMs);
  const response = await sendRequest(new URL('/version', endpoint), { signal }).catch(() => null);
  const theirs = Date.parse(response?.resume().headers.date ?? '');
  const seconds = Math.round(Math.abs(theirs - Date.now()) / 1000);
  if (Number.isNaN(seconds) || seconds <= TOLERATED_SECONDS) return [];
  return [
    warning(
      'clock',
      `${endpoint} differs by ${seconds} s`,
      'synchronize the clocks (chrony, systemd-timesyncd)',
    ),
  ];
}
