import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { withBackup } from '../../../src/backup/format/reader.js';
import { restoreMember } from '../../../src/backup/restore/new-member.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { SystemRandom } from '../../../src/lib/random.js';
import { type KvResult, promised } from '../../../src/member/api.js';
import type { PeerCredentials } from '../../../src/member/identity/member-identity.js';
import { Member, type MemberPorts } from '../../../src/member/member.js';
import { defaultMemberOptions, type MemberOptions } from '../../../src/member/options.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import type { Transport } from '../../../src/raft/ports.js';
import { PutRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import {
  RestoreRequest,
  RestoreRequest_Step as Step,
} from '../../../src/rpc/generated/raftkv.status.js';
import type { Input } from '../../../src/rpc/message.js';
import type { Disk } from '../../../src/storage/disk.js';
import { openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import { createTransport } from '../../../src/testing/simulation/network.js';
import { ManualClock } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { heartbeat } from '../raft/support/paper.js';
import { type Cleanup, temporaryDirectory } from '../storage/fixtures.js';

/** Longer than the timeout of any request. */
export const LONG_MS = 60_000;

/** How far the clock of a member advances in a turn of the event loop, at most. */
const TICK_MS = 10;
/**
 * Operations in progress on all disks. Clocks stand still meanwhile, so neither a slow disk nor a
 * busy machine causes a timeout.
 */
let diskOperations = 0;

/**
 * Returns `target` with some methods replaced. Counts the calls of the others in `diskOperations`.
 */
function counted<T extends object>(target: T, replaced: Partial<T> = {}): T {
  const get = (_: T, name: string | symbol): unknown => {
    if (Object.hasOwn(replaced, name)) return Reflect.get(replaced, name);
    const found: unknown = Reflect.get(target, name);
    if (typeof found !== 'function') return found;
    return (...args: unknown[]) => {
      const result: unknown = found.apply(target, args);
      if (!(result instanceof Promise)) return result;
      diskOperations++;
      return result.finally(() => diskOperations--);
    };
  };
  return new Proxy(target, { get });
}

/** Makes the writes of a disk fail, or wait. */
export class FaultyDisk {
  writes: 'succeed' | 'fail' | 'wait' = 'succeed';
  waitingWrites = 0;
  /** The error of failing writes. */
  failure = new Error('EIO: i/o error');
  freeBytes = 2 ** 40;

  wrap(disk: Disk): Disk {
    const open: Disk['open'] = async (...args) => {
      const database = await counted(disk).open(...args);
      return counted(database, {
        write: (...batch) => this.#write(() => counted(database).write(...batch)),
      });
    };
    return counted(disk, { open, freeBytes: async () => this.freeBytes });
  }

  async #write(write: () => Promise<void>): Promise<void> {
    if (this.writes === 'fail') throw this.failure;
    if (this.writes === 'wait') {
      this.waitingWrites++;
      await until('the disk works again', () => this.writes !== 'wait');
    }
    return write();
  }
}

/** Peers that do not respond, except to the methods in `responses`. */
export function peers(responses?: Partial<Transport>) {
  return { ...createTransport(async () => null), ...responses };
}

/** Peers that grant all votes and accept all entries. */
export const agreeingPeers = peers({
  requestVote: async (_peer, { term, preVote }) => ({
    term: preVote ? term - 1 : term,
    voteGranted: true,
  }),
  appendEntries: async (_peer, { term }) => ({
    term,
    success: true,
    hintIndex: 0,
    hintTerm: 0,
    needsSnapshot: false,
    isWatched: false,
    hasDiverged: false,
    commitIndex: 0,
  }),
});

/** For a follower that gets no heartbeats: it starts no election during the test. */
export const LONG_ELECTION_TIMEOUT = {
  raft: { ...defaultMemberOptions.raft, electionTimeoutMs: 10_000 },
};

/** The options of member 1 of `ids`. */
export function memberOptions(ids: readonly bigint[]): MemberOptions {
  const unnamed = { name: '', peerURLs: [], clientURLs: [], isLearner: false };
  const initialMembers = ids.map((id) => ({ id, ...unnamed }));
  const identity = { memberId: 1n, clusterId: 7n, name: 'm1', clientURLs: [], initialMembers };
  return { ...defaultMemberOptions, ...identity };
}

export interface Started {
  readonly member: Member;
  readonly disk: FaultyDisk;
  readonly clock: ManualClock;
  /** The errors with which the member stopped by itself. */
  readonly failures: Error[];
}

/**
 * A data directory for member 1 of `ids`, which a test can start repeatedly. The member stops after
 * the test.
 */
export async function memberHome(t: Cleanup, ids: readonly bigint[]) {
  const members: Member[] = [];
  const clock = new ManualClock();
  const ticking = setInterval(() => diskOperations === 0 && clock.tick(TICK_MS), 1);
  // Registered first, so that the member stops before its directory is removed.
  t.after(async () => {
    await Promise.allSettled(members.map((member) => member.stop()));
    clearInterval(ticking);
    await directory.close();
  });
  const directory = await openDataDirectory(await temporaryDirectory(t));
  return {
    path: directory.disk.path,
    disk: directory.disk,
    async start(
      transport: Transport = peers(),
      more: Partial<MemberOptions> = {},
      ports: Partial<MemberPorts> = {},
    ): Promise<Started> {
      const disk = new FaultyDisk();
      const failures: Error[] = [];
      const member = await Member.start(
        { ...memberOptions(ids), ...more },
        {
          clock,
          random: new SystemRandom(),
          disk: disk.wrap(directory.disk),
          transport,
          logger: silentLogger,
          onFailure: (error) => failures.push(error),
          ...ports,
        },
      );
      members.push(member);
      return { member, disk, clock, failures };
    },
  };
}

/** Starts member 1 of `ids`, and waits until it leads and has published its incarnation. */
export async function startLeader(
  t: TestContext,
  options: Partial<MemberOptions> = {},
  ports: Partial<MemberPorts> = {},
  ids = [1n],
) {
  const home = await memberHome(t, ids);
  const started = await home.start(ids.length > 1 ? agreeingPeers : peers(), options, ports);
  await until('the incarnation is published', () => started.member.isPublished);
  return { ...started, home };
}

/** The leader of `term` appends and commits the entry at `index`. */
export async function lead(
  member: Member,
  leaderId: bigint,
  term: number,
  index: number,
  payload: Buffer = Buffer.alloc(0),
): Promise<void> {
  const prevLogTerm = member.consensus.log.termAt(index - 1) ?? 0;
  const entries = [makeEntry(index, term, payload)];
  await member.peerHandler.appendEntries({
    ...heartbeat,
    term,
    leaderId,
    prevLogIndex: index - 1,
    prevLogTerm,
    entries,
    leaderCommit: index,
  });
  await until('it is applied', () => member.consensus.lastApplied >= index);
}

export async function backupOfMember(member: Member): Promise<Buffer> {
  const backup = await member.openBackup();
  const chunks: Buffer[] = [];
  for (let chunk; (chunk = await backup.nextChunk());) chunks.push(chunk);
  await backup.close();
  return Buffer.concat(chunks);
}

/** As `raftkv snapshot restore` into a running cluster. */
export async function restoreInto(member: Member, data: Buffer, more?: Input<RestoreRequest>) {
  const request = { id: 1n, sizeBytes: data.length, data, ...more };
  for (const step of [Step.BEGIN, Step.UPLOAD, Step.FINISH]) {
    await write(member, CommandKind.restore, RestoreRequest.encode({ ...request, step }));
  }
}

/** Takes a backup of a single member, and restores it there. */
export async function restoreOwnBackup(member: Member, more?: Input<RestoreRequest>) {
  await restoreInto(member, await backupOfMember(member), more);
}

/** Saves a backup of `member`, and restores it to an empty disk as a cluster of one. */
export async function restoreBackup(t: TestContext, member: Member, disk: Disk, bumpRevision = 0) {
  const path = join(await temporaryDirectory(t), 'backup.db');
  await writeFile(path, await backupOfMember(member));
  const { memberId, clusterId, initialMembers: members } = memberOptions([1n]);
  const options = { memberId, clusterId, members, bumpRevision };
  await withBackup(path, {}, (content) => restoreMember(disk, content, options));
}

/** Starts a new cluster of one from a backup of `member`. */
export async function restoredFrom(t: TestContext, member: Member) {
  const home = await memberHome(t, [1n]);
  await restoreBackup(t, member, home.disk);
  return home.start();
}

export function write(member: Member, kind: CommandKind, request: Buffer): Promise<KvResult> {
  return promised((done) => member.propose(kind, request, {}, done));
}

export function put(member: Member, key: string, value = Buffer.from('v')): Promise<KvResult> {
  return write(member, CommandKind.put, PutRequest.encode({ key, value }));
}

/** Whether `member` accepts a connection of member 2, which has its timeline and no leader. */
export function acceptsPeer({ identity }: Member, claims: Partial<PeerCredentials> = {}): boolean {
  const peer = { fromId: 2n, incarnation: { number: 1, id: 5n }, hasLeader: false };
  const own = identity.credentialsFor(2n);
  return identity.accepts({ ...own, ...peer, knownIncarnation: undefined, ...claims });
}
