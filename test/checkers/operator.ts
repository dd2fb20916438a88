import assert from 'node:assert/strict';
import { randomInt, randomUUID } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoreReason } from '../../src/client/errors.js';
import { rangeResult } from '../../src/client/messages.js';
import {
  type ClientError,
  createCoordinator,
  ElectionService,
  type KeyValue,
  KVService,
  LeaseService,
  LockService,
  opDelete,
  opGet,
  RemoteClient,
} from '../../src/etcd.js';
import { eventually, run } from '../support/programs.js';
import { until } from '../support/until.js';
import type { MemberProcess } from '../system/cluster/harness.js';
import { cleanEnvironment, executable } from '../unit/cli/raftkv.js';
import { type Intervention, now, type Operation } from './history.js';
import {
  effectOfDeletion,
  effectOfJump,
  firstWaiter,
  keysOf,
  NOTE,
  objectOf,
  PREFIXES,
  QUEUES,
} from './recipe-keys.js';
import { type Faults, pick, type Testbed } from './testbed.js';

const RESTORE_ALL = 'restore all members by hand';
/** These need a cluster with `--initial-cluster`. The others run in one with `--join`. */
export const STATIC_ACTIONS = [RESTORE_ALL];

/** The client number of the operator in the history. */
const OPERATOR = 6;
const FIRST_KEY = '\0';
const ALL_KEYS = { rangeEnd: '\0' };
const PATIENT = { timeoutMs: 60_000, waitForReady: true };
/** A deletion must often fall between two requests of a client that is joining a queue. */
const ROUNDS = 100;
const MAX_ROUND_PAUSE_MS = 60;
/** An owner that has recorded nothing for this long has ended. */
const SILENCE_MS = 500;
/** How long a call must remain unanswered to count as waiting for a lock. */
const BLOCKED_MS = 500;
const WITNESS_TTL_SECONDS = 600;
/** The flags that `snapshot restore --data-dir` shares with the member. */
const RESTORE_FLAGS = /^--(name|data-dir|initial-(cluster|cluster-token|advertise-peer-urls))=/;

/** The processes of recipes-child.ts. */
interface Applications {
  /** See `Settings`. */
  readonly holdFile: string;
  /** How long an owner may take to notice that the operator has ended its claim. */
  readonly noticeMs: number;
  history(): Operation[];
  progress(): Promise<unknown>;
}

interface Backup {
  readonly file: string;
  /** A lock that a client of the Lock service owns in the backup, with a lease that stays. */
  readonly witness: string;
  readonly leases: readonly string[];
}

/** Replaces the cluster's data, and returns a time by which the old data took no more requests. */
type Replace = (file: string) => Promise<number>;

/** Takes keys, leases and data away from the applications, and records what it has taken. */
export class Operator {
  /** The violations that are not part of the history. */
  readonly problems: string[] = [];
  /** For each thing that it has done, a function that returns the effect on an object. */
  readonly #done: ((object: string) => Intervention | undefined)[] = [];
  #client: RemoteClient;
  #holds = 0;

  constructor(
    private readonly testbed: Testbed,
    private readonly applications: Applications,
  ) {
    this.#client = new RemoteClient({ endpoints: testbed.cluster.endpoints });
    testbed.cluster.onDestroy(() => Promise.resolve(this.#client.close()));
  }

  get actions(): Faults {
    return {
      'delete a prefix': () => this.#repeat(() => this.#deleteAll()),
      'delete keys': () => this.#repeat(() => this.#deleteKey()),
      'revoke leases': () => this.#repeat(() => this.#revokeLease()),
      compact: () => this.#repeat(() => this.#deleteKey().then(() => this.#compact())),
      'import with prune': () => this.#hold(() => this.#prune()),
      'restore a fresh backup': () =>
        this.#hold(async () =>
          this.#restore(await this.#save(), (file) => this.#intoRunning(file)),
        ),
      'restore into the running cluster': () =>
        this.#restoreTwice((file) => this.#intoRunning(file)),
      'restore with restore-from': () => this.#restoreTwice((file) => this.#withRestoreFrom(file)),
      'restore one member by hand': () => this.#restoreTwice((file) => this.#oneByHand(file)),
      [RESTORE_ALL]: () => this.#restoreTwice((file) => this.#allByHand(file)),
      repair: () => this.#hold(async () => this.#repair(await this.#killFollower())),
      'repair a member that lags': async () => {
        const survivor = await this.#hold(() => this.#killFollower());
        await this.applications.progress();
        await this.#hold(() => this.#repair(survivor));
      },
    };
  }

  /** Returns the history together with what the operator has done to each of its objects. */
  addTo(history: readonly Operation[]): Operation[] {
    const objects = new Set(history.map(({ object }) => object));
    const own = [...objects].flatMap((object) =>
      this.#done
        .flatMap((effectOn) => effectOn(object) ?? [])
        .map((effect) => ({ ...effect, id: randomUUID(), object, client: OPERATOR })),
    );
    return [...history, ...own];
  }

  /**
   * Calls `act` while owners keep their claims, and others wait for them. The hold lasts until the
   * owners whose claims have ended know that, or until it is too late.
   */
  async #hold<T>(act: () => Promise<T>): Promise<T> {
    const { holdFile, noticeMs } = this.applications;
    await eventually(() => this.#client.put(NOTE, ''));
    writeFileSync(holdFile, String(++this.#holds));
    await until('each lock has waiters', async () => {
      await sleep(SILENCE_MS);
      const kvs = await this.#read();
      return QUEUES.every((object) => firstWaiter(object, kvs));
    });
    const doneBefore = this.#done.length;
    const result = await act();
    const latest = this.#done.slice(doneBefore);
    const hasLost = ({ object, token = 0 }: Operation) =>
      latest.some((effectOn) => takes(effectOn(object), token));
    for (const end = now() + (noticeMs + SILENCE_MS) * 1000; now() < end;) {
      const since = now();
      await sleep(SILENCE_MS);
      const history = this.applications.history();
      if (!history.some((one) => one.kind === 'release' && one.call > since && hasLost(one))) break;
    }
    writeFileSync(holdFile, '');
    return result;
  }

  /** Acts many times during a hold, and then while the claims change hands. */
  async #repeat(act: () => Promise<void>): Promise<void> {
    const rounds = async () => {
      for (let round = 0; round < ROUNDS; round++) {
        await act();
        await sleep(randomInt(MAX_ROUND_PAUSE_MS));
      }
    };
    await this.#hold(rounds);
    await rounds();
  }

  async #read(revision = 0): Promise<readonly KeyValue[]> {
    return (await this.#client.get(FIRST_KEY, { ...ALL_KEYS, revision }, PATIENT)).kvs;
  }

  async #revision(): Promise<number> {
    return (await this.#client.get(NOTE, {}, PATIENT)).header.revision;
  }

  async #leases(): Promise<string[]> {
    const { leases } = await this.#client.call(LeaseService.LeaseLeases, {}, PATIENT);
    return leases.map(({ ID }) => ID.toString(16));
  }

  #raftkv(...args: string[]): Promise<string> {
    const env = cleanEnvironment({ RAFTKV_ENDPOINTS: this.testbed.cluster.endpoints.join() });
    return run(process.execPath, [executable, ...args], { env });
  }

  #deadline(): number {
    return now() + this.applications.noticeMs * 1000;
  }

  #recordDeletion(call: number, deleted: readonly KeyValue[], before: readonly KeyValue[]): void {
    const times = { call, return: now(), deadline: this.#deadline() };
    const objects = new Set(['job', ...deleted.flatMap((kv) => objectOf(kv) ?? [])]);
    const effects = new Map(
      [...objects].map((object) => [object, effectOfDeletion(object, deleted, before)]),
    );
    this.#done.push((object) => {
      const effect = effects.get(object);
      return effect && { kind: 'delete', ...times, ...effect };
    });
  }

  async #delete(key: string | Buffer, range?: typeof ALL_KEYS): Promise<void> {
    const call = now();
    const success = [opGet(FIRST_KEY, ALL_KEYS), opGet(key, range), opDelete(key, range)];
    const { responses } = await this.#client.txn({ success }, PATIENT);
    this.#recordDeletion(call, rangeResult(responses[1]), rangeResult(responses[0]));
  }

  async #deleteAll(): Promise<void> {
    await this.#delete(FIRST_KEY, ALL_KEYS);
    await this.#client.put(NOTE, '', {}, PATIENT);
  }

  /** Chooses the oldest key of a random recipe, its newest key, or any. */
  async #chooseKey(isWanted: (kv: KeyValue) => boolean = () => true) {
    const kvs = (await this.#read()).filter((kv) => objectOf(kv) && isWanted(kv));
    if (kvs.length === 0) return undefined;
    // Most keys of `once` and of counters are not in use any more.
    const newestFirst = kvs.toSorted((a, b) => b.modRevision - a.modRevision);
    const objects = newestFirst.map((kv) => objectOf(kv)!);
    const recipe = pick([...new Set(objects.map((object) => object.split('-')[0]!))]);
    const own = keysOf(
      objects.find((object) => object.startsWith(recipe))!,
      kvs,
    );
    return pick([own[0], own.at(-1), pick(own)]);
  }

  async #deleteKey(): Promise<void> {
    const chosen = await this.#chooseKey();
    if (chosen) await this.#delete(chosen.key);
  }

  async #revokeLease(): Promise<void> {
    const call = now();
    const chosen = await this.#chooseKey(({ lease }) => lease !== 0n);
    if (!chosen) return;
    const revoking = this.#client.leaseRevoke(chosen.lease, PATIENT);
    const revoked = await revoking.catch(ignoreReason('LEASE_NOT_FOUND'));
    if (!revoked) return;
    const before = await this.#read(revoked.header.revision - 1);
    const deleted = before.filter(({ lease }) => lease === chosen.lease);
    this.#recordDeletion(call, deleted, before);
  }

  async #compact(): Promise<void> {
    const request = { revision: await this.#revision() };
    await this.#client.call(KVService.Compact, request, PATIENT).catch(ignoreReason('COMPACTED'));
  }

  /** An import may delete counters and the records of `once`. It must end no other claim. */
  async #prune(): Promise<void> {
    const file = join(this.testbed.cluster.directory, 'import.json');
    writeFileSync(file, JSON.stringify({ note: '' }));
    const call = now();
    const startRevision = (await this.#revision()) + 1;
    for (const prefix of PREFIXES) {
      // An import fails if a counter changes meanwhile.
      await eventually(() => this.#raftkv('import', `--prefix=${prefix}`, '--prune', file));
    }
    const { header } = await this.#client.put(NOTE, '', {}, PATIENT);
    const changes = this.#client.watch(FIRST_KEY, { ...ALL_KEYS, startRevision, prevKv: true });
    for await (const { events } of changes) {
      const deleted = events.flatMap(({ type, prevKv }) => (type === 'delete' && prevKv) || []);
      const data = deleted.filter((kv) => kv.lease === 0n && objectOf(kv));
      if (data.length > 0) this.#recordDeletion(call, data, []);
      if (events.some(({ kv }) => kv.modRevision >= header.revision)) break;
    }
    changes.close();
    // As in etcd, any older key below a name blocks the clients of the services.
    for (const prefix of PREFIXES) await this.#client.del(`${prefix}note`, {}, PATIENT);
  }

  async #save(): Promise<Backup> {
    const witness = `witness-${this.#holds}`;
    const file = join(this.testbed.cluster.directory, `${witness}.db`);
    const { ID: lease } = await this.#client.leaseGrant(WITNESS_TTL_SECONDS, 0n, PATIENT);
    await this.#client.call(LockService.Lock, { name: witness, lease }, PATIENT);
    await this.#raftkv('snapshot', 'save', file);
    return { file, witness, leases: await this.#leases() };
  }

  /** Restores one backup twice. Before each restore, the claims change hands. */
  async #restoreTwice(replace: Replace): Promise<void> {
    const backup = await this.#hold(() => this.#save());
    for (let restores = 0; restores < 2; restores++) {
      await this.applications.progress();
      await this.#hold(() => this.#restore(backup, replace));
    }
  }

  async #restore(backup: Backup, replace: Replace): Promise<void> {
    const leases = [...backup.leases, ...(await this.#leases())];
    const call = now();
    await this.#recordJump({ kind: 'restore', call, return: await replace(backup.file), leases });
    await this.#compareClients(backup.witness);
  }

  async #recordJump(action: Pick<Intervention, 'kind' | 'call' | 'return' | 'leases'>) {
    await this.testbed.recovered();
    const deadline = this.#deadline();
    this.#client.close();
    this.#client = new RemoteClient({ endpoints: this.testbed.cluster.endpoints });
    // All revisions before the jump count as compacted.
    const watching = this.#client.watch(NOTE, { startRevision: 1 })[Symbol.asyncIterator]().next();
    const revision = await watching.then(
      () => assert.fail(`the ${action.kind} has kept the history`),
      (error: ClientError) => error.compactRevision || assert.fail(error),
    );
    const kvs = await this.#read(revision);
    this.#done.push((object) => ({ ...action, deadline, revision, ...effectOfJump(object, kvs) }));
  }

  /** The library and both services must agree on whether a restored key blocks its lock. */
  async #compareClients(name: string): Promise<void> {
    const client = this.#client;
    const lock = await createCoordinator({ client }).tryLock(name, {
      timeoutMs: PATIENT.timeoutMs,
    });
    await lock?.release();
    const call = { timeoutMs: lock ? this.applications.noticeMs : BLOCKED_MS };
    const services = {
      Lock: (lease: bigint) => client.call(LockService.Lock, { name, lease }, call),
      Election: (lease: bigint) => client.call(ElectionService.Campaign, { name, lease }, call),
    };
    for (const [service, acquire] of Object.entries(services)) {
      const { ID } = await client.leaseGrant(WITNESS_TTL_SECONDS, 0n, PATIENT);
      const isGranted = await acquire(ID).then(Boolean, () => false);
      await client.leaseRevoke(ID, PATIENT);
      if (isGranted === (lock !== null)) continue;
      const blocked = lock ? `the ${service} service` : 'the library';
      const other = lock ? 'the library' : `the ${service} service`;
      this.problems.push(`VIOLATED ${name}: a restored key blocks ${blocked}, but not ${other}`);
    }
  }

  async #intoRunning(file: string): Promise<number> {
    const saved = join(this.testbed.cluster.directory, `${randomUUID()}.db`);
    await this.#raftkv('snapshot', 'restore', file, '--yes', `--save-to=${saved}`);
    return now();
  }

  /** Kills the members and deletes their data. Returns a time at which they had ended. */
  async #destroy(members: readonly MemberProcess[]): Promise<number> {
    await this.testbed.stop(members, 'SIGKILL');
    for (const { dataDir } of members) rmSync(dataDir, { recursive: true });
    return now();
  }

  async #withRestoreFrom(file: string): Promise<number> {
    const { members } = this.testbed.cluster;
    const endedAt = await this.#destroy(members);
    await this.testbed.start(members.slice(0, 1), [`--restore-from=${file}`]);
    await this.testbed.start(members.slice(1));
    return endedAt;
  }

  async #oneByHand(file: string): Promise<number> {
    const { members } = this.testbed.cluster;
    const first = members[0]!;
    const endedAt = await this.#destroy(members);
    await this.#raftkv('snapshot', 'restore', file, `--data-dir=${first.dataDir}`);
    await this.testbed.start([first]);
    await this.testbed.cluster.memberReady(first);
    await this.testbed.start(members.slice(1));
    return endedAt;
  }

  async #allByHand(file: string): Promise<number> {
    const { members } = this.testbed.cluster;
    const endedAt = await this.#destroy(members);
    const restores = members.map(({ args }) => {
      const flags = args.map((arg, at) => (arg.includes('=') ? arg : `${arg}=${args[at + 1]}`));
      const shared = flags.filter((flag) => RESTORE_FLAGS.test(flag));
      // A later flag replaces an earlier one.
      const latest = new Map(shared.map((flag) => [flag.split('=')[0], flag]));
      return this.#raftkv('snapshot', 'restore', file, ...latest.values());
    });
    await Promise.all(restores);
    await this.testbed.start(members);
    return endedAt;
  }

  async #killFollower(): Promise<MemberProcess> {
    const follower = await this.testbed.follower();
    await this.testbed.stop([follower], 'SIGKILL');
    return follower;
  }

  /** @param survivor a member that is not running */
  async #repair(survivor: MemberProcess): Promise<void> {
    const lost = this.testbed.cluster.members.filter((member) => member !== survivor);
    const call = now();
    const endedAt = await this.#destroy(lost);
    await this.testbed.start([survivor]);
    await eventually(() => this.#raftkv('repair', '--yes', `--endpoints=${survivor.endpoint}`));
    await this.testbed.start(lost);
    await this.#recordJump({ kind: 'repair', call, return: endedAt });
  }
}

/** As in go/recipes/model.go. Here it only decides how long a hold lasts. */
function takes(action: Intervention | undefined, token: number): boolean {
  if (action?.revision === undefined) return action?.tokens.includes(token) ?? false;
  return token < action.revision && (action.kind === 'restore' || !action.tokens.includes(token));
}
