import assert from 'node:assert/strict';
import { TurnScheduler } from '../../../src/admission/turn-scheduler.js';
import type { Alarm, AlarmRequest } from '../../../src/kv/alarms.js';
import { AuthStore } from '../../../src/kv/auth/auth-store.js';
import { callerPermissions } from '../../../src/kv/auth/caller-permissions.js';
import type { CommandKind } from '../../../src/kv/commands.js';
import type { KvResult } from '../../../src/kv/results.js';
import { Histogram } from '../../../src/lib/histogram.js';
import {
  type AuthApi,
  type Done,
  type LeaseGranted,
  type LeaseTimeToLive,
  type MemberApi,
  type MemberChange,
  type MemberRecord,
  promised,
  type RequestContext,
} from '../../../src/member/api.js';
import { RaftCounts } from '../../../src/raft/counts.js';
import { LeaseLeasesResponse, RangeRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { type ClusterHealth, DescribedMember } from '../../../src/rpc/generated/raftkv.status.js';
import { ManualClock } from '../../support/manual-clock.js';

export const CLUSTER_ID = 0xcdf8_1819_4e3a_8c32n;
export const MEMBER_ID = 0x8e9e_05c5_2164_694dn;

type Outcome<T> = T | Error | 'silence';

const EMPTY = Buffer.alloc(0);
const notFaked = (): never => assert.fail('the fake member has no data');

/** A fake member. It records its calls and returns results that the test has set. */
export class FakeMember implements MemberApi {
  readonly consensus = {
    configuration: { voters: [], learners: [] },
    counts: Object.assign(new RaftCounts(), { leaderChanges: 1 }),
    msUntilOutage: 60,
    get isInOutage() {
      return this.msUntilOutage <= 0;
    },
  };
  /** Its clock stands still, so only tasks with several steps wait for a turn. */
  readonly scheduler = new TurnScheduler(new ManualClock());
  readonly admission = { refusesUnread: () => false };
  readonly memberId = MEMBER_ID;
  readonly clusterId = CLUSTER_ID;
  electionTimeoutMs = 20;
  isUpToDate = true;
  term = 7;
  revision = 41;
  repairRevision = 0;
  leaderId: bigint | null = MEMBER_ID;
  readonly asked: {
    readonly method: string;
    readonly kind?: CommandKind;
    readonly request: Buffer;
  }[] = [];
  readonly transfers: bigint[] = [];
  kvOutcome: Outcome<KvResult> = { revision: 42, body: EMPTY };
  readOutcome: Outcome<null> = null;
  transferOutcome: Error | null = null;
  records: readonly MemberRecord[] = [];
  grantOutcome: Outcome<LeaseGranted> = { id: 7n, ttlSeconds: 60, revision: 41 };
  timeToLiveOutcome: Outcome<LeaseTimeToLive> = {
    ttlSeconds: -1,
    grantedTtlSeconds: 0,
    keys: EMPTY,
    revision: 41,
  };
  leaseIds: readonly bigint[] = [];

  readonly authStore = new AuthStore();
  /** Users by the digest of their token. */
  readonly tokens = new Map<string, string>();
  readonly #authListeners = new Set<() => void>();
  readonly auth: AuthApi = {
    view: this.authStore,
    isBehind: false,
    permissionsFor: (caller) =>
      callerPermissions(this.authStore, caller, { find: () => undefined }),
    userOfToken: (digest) => this.tokens.get(digest) ?? null,
    onChanged: (listener) => {
      this.#authListeners.add(listener);
      return () => this.#authListeners.delete(listener);
    },
  };

  /** The number of listeners for auth changes. */
  get authListeners(): number {
    return this.#authListeners.size;
  }

  raised: readonly Alarm[] = [];
  readonly alarmRequests: AlarmRequest[] = [];
  defragmentations = 0;
  readonly disk = {
    freeBytes: Infinity,
    isLow: false,
    isNeeded: false,
    dbSizeBytes: 25_000,
    measure: async () => {},
  };
  readonly maintenance: MemberApi['maintenance'] = {
    quotaBytes: null,
    disk: this.disk,
    memory: { usedBytes: 0, maxBytes: Infinity },
    alarms: (type = 0) => this.raised.filter((alarm) => type === 0 || alarm.type === type),
    setAlarm: (request) => {
      this.alarmRequests.push(request);
      return settled(this.kvOutcome);
    },
    automaticRestore: undefined,
    compact: (request) => this.#answer('compact', this.kvOutcome, request),
    hashKV: (revision) =>
      this.#answer(`hash at ${revision}`, { hash: 0xffff_fffe, compactRevision: -1, revision: 41 }),
    defragmentations: new Histogram([]),
    defragment: async () => {
      this.defragmentations++;
    },
  };

  readonly memberChanges: MemberChange[] = [];
  changeOutcome: Outcome<readonly MemberRecord[]> = [];
  isAwaitingVote = false;
  readonly isReplacingData = false;
  readonly membership: MemberApi['membership'] & { isLearner: boolean } = {
    isLearner: false,
    get servesClients() {
      return !this.isLearner;
    },
    admit: () => settled(this.changeOutcome),
    isTaken: () => false,
    change: (change) => {
      this.memberChanges.push(change);
      return settled(this.changeOutcome);
    },
    transferLeadership: async (target) => {
      this.transfers.push(target);
      if (this.transferOutcome) throw this.transferOutcome;
    },
  };

  changeAuth(change: (store: AuthStore) => void): void {
    change(this.authStore);
    for (const listener of this.#authListeners) listener();
  }

  #record(method: string, request: Uint8Array = EMPTY): void {
    this.asked.push({ method, request: Buffer.from(request) });
  }

  #answer<T>(method: string, outcome: Outcome<T>, request?: Uint8Array): Promise<T> {
    this.#record(method, request);
    return settled(outcome);
  }

  propose(kind: CommandKind, request: Uint8Array, _call: RequestContext, done: Done<KvResult>) {
    this.asked.push({ method: 'propose', kind, request: Buffer.from(request) });
    settle(this.kvOutcome, done);
  }

  range(request: RangeRequest, _call: RequestContext, done: Done<KvResult>) {
    this.#record('range', RangeRequest.encode(request));
    settle(this.kvOutcome, done);
  }

  txn(_decoded: unknown, request: Uint8Array, _call: RequestContext, done: Done<KvResult>) {
    this.#record('txn', request);
    settle(this.kvOutcome, done);
  }

  /** The content of the next backups. */
  backupChunks: readonly Buffer[] = [];
  closedBackups = 0;

  onRestored(): void {}

  async prepareRestore(_id: bigint, nowMs: number): Promise<number> {
    return nowMs;
  }

  async openBackup() {
    const chunks = [...this.backupChunks];
    return {
      revision: 1,
      index: 1,
      nextChunk: async () => chunks.shift() ?? null,
      close: async () => void this.closedBackups++,
    };
  }

  async linearizableRead(): Promise<void> {
    await settled(this.readOutcome);
  }

  readonly leases: MemberApi['leases'] = {
    grant: (ttlSeconds, id) => this.#answer(`grant ${ttlSeconds} ${id}`, this.grantOutcome),
    revoke: (id) => this.#answer(`revoke ${id}`, this.kvOutcome),
    keepAlive: (id) => this.#answer(`keepAlive ${id}`, { ttlSeconds: 60, revision: 41 }),
    timeToLive: (id, withKeys) =>
      this.#answer(`timeToLive ${id} ${withKeys}`, this.timeToLiveOutcome),
    list: async () => ({
      revision: this.revision,
      body: LeaseLeasesResponse.encode({ leases: this.leaseIds.map((ID) => ({ ID })) }),
    }),
  };

  rangePart: MemberApi['rangePart'] = notFaked;
  watch: MemberApi['watch'] = notFaked;
  readonly repair: MemberApi['repair'] = { plan: notFaked, announce: notFaked, restart: notFaked };

  status(): ReturnType<MemberApi['status']> {
    return {
      memberId: this.memberId,
      clusterId: this.clusterId,
      term: this.term,
      role: this.leaderId === this.memberId ? 'leader' : 'follower',
      leaderId: this.leaderId,
      isLearner: this.membership.isLearner,
      commitIndex: 1_000,
      lastApplied: 999,
      revision: this.revision,
      dbSizeBytes: 25_000,
      dbSizeInUseBytes: 16_000,
    };
  }

  members(): readonly MemberRecord[] {
    return this.records;
  }

  measureStages() {
    return {};
  }

  voterCount = 0;
  health: ClusterHealth | undefined;
  readonly reporter: MemberApi['reporter'] = {
    isolation: undefined,
    isStopping: false,
    confirmMajority: async () => true,
    recentHealth: async () => this.health,
    describeMembers: async () =>
      this.records.map((record) => DescribedMember.decode(DescribedMember.encode(record))),
  };
}

/** Asynchronous, as MemberApi requires. */
function settle<T>(outcome: Outcome<T>, done: Done<T>): void {
  if (outcome === 'silence') return;
  setImmediate(() => {
    if (outcome instanceof Error) done(outcome);
    else done(null, outcome);
  });
}

function settled<T>(outcome: Outcome<T>): Promise<T> {
  return promised((done) => settle(outcome, done));
}
