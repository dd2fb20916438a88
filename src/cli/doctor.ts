import { once } from 'node:events';
import * as fs from 'node:fs';
import { open } from 'node:fs/promises';
import { connect } from 'node:net';
import { join, resolve } from 'node:path';
import { hasReason } from '../client/errors.js';
import { NO_RESTORE } from '../config/backups.js';
import { isExposed } from '../config/directories.js';
import { ConfigError } from '../config/errors.js';
import { parseAddress } from '../config/self-management.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import { hasSameUrls, type HostPort, parseS3Url, parseUrl, toUrls } from '../config/urls.js';
import { asError } from '../lib/errors.js';
import { withParents } from '../lib/files.js';
import { sendRequest } from '../lib/http.js';
import { formatId, shownName } from '../lib/ids.js';
import { MIN_FREE_BYTES } from '../lib/limits.js';
import { lookupUntil } from '../lib/names.js';
import { shellWord } from '../lib/shell.js';
import { notAnswering } from '../member/status/verdict.js';
import { descriptorLimit } from '../net/descriptors.js';
import { identityAtStart } from '../server/data-directory.js';
import { requireLogDirectory } from '../storage/data-directory.js';
import { RENEW_BEFORE_MS } from '../tls/certificate-files.js';
import { askForStatus, type MemberView, viewAllEndpoints } from './cluster-view.js';
import type { Globals, Invocation } from './command.js';
import { explainEndpoint, hasCode, onlyAt, WaitingError } from './connect.js';
import { Failure } from './failure.js';
import { globalFlags } from './globals.js';
import {
  checkKeyFiles,
  error,
  type Finding,
  finding,
  ok,
  ownClientTls,
  ownEndpoint,
  readConfig,
  tryBackupDir,
  warning,
} from './installation.js';
import { humanBytes } from './output.js';
import { requireFreePort } from './processes.js';

/** Runs a check, and turns anything that it throws into an error finding. */
async function attempt(check: string, advice: string, work: () => Promise<Finding[]>) {
  return work().catch((thrown: unknown) => [error(check, asError(thrown).message, advice)]);
}

/**
 * Checks this machine and the cluster. If options of `raftkv server` are given, it also checks the
 * installation of the member that these options configure.
 */
export async function examine(call: Invocation): Promise<Finding[]> {
  const hasMember = call.args.length > 0 || call.serverFlags.length > 0;
  const findings = hasMember
    ? await attempt('configuration', '', () => checkMember(call))
    : (await checkCluster(call.globals)).findings;
  return [...checkDescriptors(), ...findings];
}

/**
 * Checks a member's installation and its cluster. The promise rejects only if the configuration or
 * the member's identity cannot be read.
 */
async function checkMember(call: Invocation): Promise<Finding[]> {
  const { globals } = call;
  const { config, warnings } = await readConfig(call);
  const memberId = (await identityAtStart(config))?.memberId;
  const id = memberId === undefined ? 'has not joined yet' : formatId(memberId);

  const endpoint = ownEndpoint(config);
  const own = { ...globals, tls: globals.tls ?? ownClientTls(config, endpoint) };
  const { answers, failures } = await askForStatus(own, [endpoint]);
  const failure = failures[0]?.error;
  // Some errors also show that the member is running. If authentication is enabled, a running
  // member may reject the call, or the login may fail because the member has no leader.
  const isRunning = failure
    ? isRejection(failure) || hasReason(failure, 'NO_LEADER') || failure instanceof WaitingError
    : answers[0]?.answer.header.memberId === memberId;

  let cluster: ClusterCheck;
  if (!globals.auth && !globals.tls && isRejection(failure)) {
    const advice = 'authentication is enabled: use --user or --cert-dir';
    const found = 'the member is running, but the cluster was not checked';
    cluster = { findings: [warning('cluster', found, advice)] };
  } else if (globals.endpoints.join() === globalFlags.endpoints.default) {
    cluster = await checkCluster(onlyAt(own, endpoint), isRunning ? error : warning);
  } else {
    cluster = await checkCluster(own);
  }

  const logAdvice = 'see docs/how-to/run-a-member.md, "The log on a disk of its own"';
  return [
    ok('configuration', `member ${config.name} (${id})`),
    warnings.map((found) => warning('configuration', found)),
    await attempt('certificates', '', () => checkCertificates(config)),
    await checkDirectory(config.dataDir, config.quotaBytes ?? 0),
    config.walDir === null ? [] : await checkDirectory(config.walDir, 0),
    await attempt('log', logAdvice, async () => {
      await requireLogDirectory(config.dataDir, config.walDir);
      return [];
    }),
    await tryBackupDir(config),
    checkRestoreSource(config),
    // Skip the port check if the member is running, because the member itself occupies the ports.
    isRunning ? [] : await checkPorts(config),
    await checkPeers(config, cluster.members, globals.dialTimeoutMs),
    cluster.findings,
  ].flat();
}

function isRejection(thrown: unknown): boolean {
  return hasCode(thrown, 'CLIENT_REJECTED');
}

const ENOUGH_DESCRIPTORS = 10_000;

export function checkDescriptors(limit = descriptorLimit()): Finding[] {
  if (limit === Infinity) return [];
  if (limit >= ENOUGH_DESCRIPTORS) return [ok('open files', `limit ${limit}`)];
  const advice =
    `raise the limit to at least ${ENOUGH_DESCRIPTORS} (ulimit -n, or LimitNOFILE= in systemd), ` +
    'because each client needs an open file';
  return [warning('open files', `limit ${limit}`, advice)];
}

async function checkCertificates(config: ServerConfig): Promise<Finding[]> {
  return (await checkKeyFiles(config)).map(({ option, path, expiresAt }) => {
    const found = `${option} ${path} expires at ${new Date(expiresAt).toISOString()}`;
    if (expiresAt - Date.now() > RENEW_BEFORE_MS) return ok('certificates', found);
    const advice = 'renew it (`raftkv certs renew`) and replace the file; no restart is needed';
    return warning('certificates', found, advice);
  });
}

const REQUIRED_FREE_BYTES = 2 * MIN_FREE_BYTES;
/** Maps file system types, as statfs(2) reports them on Linux, to the reason to avoid them. */
const UNSUITABLE_FILE_SYSTEMS = new Map([
  [0x01021994, 'is in memory (tmpfs), so its data is lost when the machine restarts'],
  [0x6969, 'is on NFS, whose syncs and locks are unreliable'],
  [0x794c7630, 'is in the container file system (overlayfs), and is lost with the container'],
]);

/** @param quotaBytes the maximum size of the data, or 0 if there is no limit */
function checkDirectory(directory: string, quotaBytes: number): Promise<Finding[]> {
  const check = 'data directory';
  const path = resolve(directory);
  return attempt(check, "change its owner, or run this command as the member's user", async () => {
    const existing = withParents(path).find(fs.existsSync) ?? path;
    fs.accessSync(existing, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK);
    const findings = [
      ok(check, `${path} ${existing === path ? 'is writable' : 'will be created'}`),
    ];
    if (existing === path && isExposed(path)) {
      const mode = (fs.statSync(path).mode & 0o777).toString(8);
      const found = `${path} is accessible to other users (mode ${mode})`;
      findings.push(warning(check, found, `chmod 700 ${shellWord(path)}`));
    }
    const { bavail, bsize, type } = fs.statfsSync(existing);
    const problem = UNSUITABLE_FILE_SYSTEMS.get(type);
    if (problem) findings.push(warning(check, `${path} ${problem}`, 'use a local disk'));
    const space = judgeSpace(bavail * bsize, quotaBytes, path);
    return [...findings, space, judgeDisk(await measureSyncs(existing), existing)];
  });
}

function judgeSpace(freeBytes: number, quotaBytes: number, path: string): Finding {
  const found = `${humanBytes(freeBytes)} at ${path}`;
  if (freeBytes < REQUIRED_FREE_BYTES) {
    return error('free space', found, 'free up disk space; a member stops when its disk is full');
  }
  if (freeBytes >= quotaBytes) return ok('free space', found);
  const advice = 'free up disk space, or lower --quota-backend-bytes';
  return warning('free space', `${found} is less than the quota`, advice);
}

/**
 * Checks that the path in --restore-from exists. A missing path is only a warning, because the file
 * or folder needs to exist on just one member.
 */
function checkRestoreSource({ restoreFrom }: ServerConfig): Finding[] {
  if (restoreFrom === null || parseS3Url(restoreFrom) !== null) return [];
  if (restoreFrom === NO_RESTORE || fs.existsSync(restoreFrom)) return [];
  const advice =
    'members without data wait until this path exists on one of them: put the backup there, ' +
    'or create the folder if the cluster is new';
  return [warning('restore-from', `${resolve(restoreFrom)} does not exist`, advice)];
}

/** Makes several synced writes in the directory, and returns their latencies in milliseconds. */
async function measureSyncs(directory: string): Promise<number[]> {
  const scratch = fs.mkdtempSync(join(directory, '.doctor-'));
  try {
    const file = await open(join(scratch, 'probe'), 'w');
    const times: number[] = [];
    for (let write = 0; write < 20; write++) {
      const began = performance.now();
      await file.write(Buffer.alloc(4096));
      // Yarn's Plug'n'Play does not implement `file.datasync`.
      fs.fdatasyncSync(file.fd);
      times.push(performance.now() - began);
    }
    await file.close();
    return times;
  } finally {
    fs.rmSync(scratch, { recursive: true });
  }
}

/** The limit for the median latency of a synced write. etcd recommends this value. */
const MAX_MEDIAN_MS = 10;

export function judgeDisk(timesMs: readonly number[], directory: string): Finding {
  const median = timesMs.toSorted((a, b) => a - b)[Math.floor(timesMs.length / 2)] ?? 0;
  const found = `a synced write at ${directory} takes ${median.toFixed(1)} ms`;
  if (median <= MAX_MEDIAN_MS) return ok('disk', found);
  return warning(
    'disk',
    found,
    `use a faster or a dedicated disk, with a latency below ${MAX_MEDIAN_MS} ms`,
  );
}

async function checkPorts(config: ServerConfig): Promise<Finding[]> {
  const urls = [...config.listenPeerUrls, ...clientSideUrls(config)];
  const findings = urls
    .filter(({ socketPath }) => socketPath === null)
    .map(({ url, host, port }) => {
      const advice = `find the process with \`ss -ltnp sport = :${port}\`, or use another address`;
      return requireFreePort(host, port).then(
        () => ok('port', `${url} is free`),
        ({ message }: Error) => error('port', message, advice),
      );
    });
  return Promise.all(findings);
}

/**
 * Tries to connect to the addresses in --join or, if there are none, to the other members.
 *
 * Addresses that come from the options may belong to members that were removed from the cluster. If
 * such an address is unreachable, the advice mentions that possibility.
 *
 * @param members the current members, if the cluster has answered
 */
function checkPeers(config: ServerConfig, members: ClusterCheck['members'], timeoutMs: number) {
  const check = async (name: string, address: HostPort, advice: string) => {
    const failure = await connectFailure(address, timeoutMs);
    if (failure === null) return ok('peer', `${name} accepts connections at ${address.url}`);
    const found = `${name} cannot be reached at ${address.url}: ${failure}`;
    return warning('peer', found, `${advice}start it, or check DNS, routes and firewalls`);
  };
  const { bootstrap } = config;
  const isSecure = config.listenPeerUrls.some((at) => at.isSecure);
  if (config.join.length > 0) {
    const advice = 'if that replica was removed, delete the address from --join; otherwise ';
    return Promise.all(
      config.join.map((text) => check('a replica', parseAddress('--join', text, isSecure), advice)),
    );
  }
  const current = members?.map((member) => ({
    name: shownName(member),
    peerURLs: member.peerUrls,
  }));
  // A member with data does not use --initial-cluster, so an error in that option does not matter.
  const peers = current ?? (bootstrap instanceof ConfigError ? [] : bootstrap.members);
  const advice = current ? '' : 'if it is still a member of the cluster, ';
  const ownUrls = toUrls(config.initialAdvertisePeerUrls);
  return Promise.all(
    peers
      .filter(({ name, peerURLs }) => name !== config.name && !hasSameUrls(peerURLs, ownUrls))
      .flatMap(({ name, peerURLs }) =>
        peerURLs.map((url) => check(name, parseUrl('peer', url), advice)),
      ),
  );
}

/** Returns why a connection cannot be opened, or null if it can. */
async function connectFailure({ host, port, socketPath }: HostPort, timeoutMs: number) {
  const signal = AbortSignal.timeout(timeoutMs);
  const socket = connect(
    socketPath ? { path: socketPath } : { host, port, lookup: lookupUntil(signal) },
  );
  try {
    await once(socket, 'connect', { signal });
    return null;
  } catch (thrown) {
    return signal.aborted ? `no answer within ${timeoutMs} ms` : asError(thrown).message;
  } finally {
    socket.destroy();
  }
}

interface ClusterCheck {
  readonly findings: Finding[];
  /** The members of the cluster, or undefined if the cluster has not answered. */
  readonly members?: readonly MemberView[];
}

/**
 * Checks members, versions, alarms and clocks.
 *
 * @param unavailable creates the finding to report if no member answers
 */
async function checkCluster(globals: Globals, unavailable = error): Promise<ClusterCheck> {
  try {
    const { members, verdict } = await viewAllEndpoints(globals);
    const findings = [verdict.summary, ...verdict.findings].map((reported) => {
      const { severity, subject, message, remedy } = reported;
      const level = severity === 'ok' || severity === 'warning' ? severity : 'error';
      return finding(level)(subject, message, remedy);
    });
    const serving = members.filter(({ status, endpoint }) => status && endpoint !== '');
    const more = await Promise.all([
      checkClientUrls(serving, globals),
      ...serving.map(({ endpoint }) => checkClock(endpoint, globals.dialTimeoutMs)),
    ]);
    return { members, findings: [...findings, ...more.flat()] };
  } catch (thrown) {
    if (thrown instanceof Failure) return { findings: [error('cluster', thrown.message)] };
    const found = `${globals.endpoints.join()}: ${explainEndpoint(asError(thrown))}`;
    const advice = isRejection(thrown) ? '' : 'start the members, or set --endpoints';
    return { findings: [unavailable('cluster', found, advice)] };
  }
}

/**
 * Checks that the members are reachable at their advertised client URLs. Clients that take their
 * endpoints from the member list depend on these URLs.
 */
async function checkClientUrls(views: readonly MemberView[], globals: Globals): Promise<Finding[]> {
  const urls = views.map(({ endpoint }) => endpoint);
  const { answers, failures } = await askForStatus(globals, urls);
  const absent = views.filter(({ id, endpoint }) => {
    const failure = failures.find((outcome) => outcome.endpoint === endpoint);
    // A member that rejects the call for lack of a login is reachable, so it is not reported.
    if (failure) return !isRejection(failure.error);
    return answers.find((outcome) => outcome.endpoint === endpoint)?.answer.header.memberId !== id;
  });
  if (absent.length === 0) return [];
  const addresses = absent.map(({ endpoint }) => endpoint).join(', ');
  const found = `from this machine, ${notAnswering(absent.map(shownName))} at ${addresses}`;
  const advice =
    'this is normal behind a forwarded port; otherwise check --advertise-client-urls and firewalls';
  return [warning('client URLs', found, advice)];
}

const TOLERATED_SECONDS = 5;

/**
 * Compares a member's clock with this machine's clock, using the Date header of an HTTP response
 * from the member. Skips members that use TLS.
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
      `the clock of ${endpoint} differs from this machine's by ${seconds} s`,
      'synchronize the clocks (chrony, systemd-timesyncd)',
    ),
  ];
}
