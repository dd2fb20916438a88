import { endOf, type KeyString } from '../../src/kv/key.js';
import {
  type Compare,
  Compare_CompareResult as CompareResult,
  Compare_CompareTarget as CompareTarget,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortTarget as SortTarget,
  type RequestOp,
  type TxnRequest,
} from '../../src/rpc/generated/etcdserverpb.js';

/*
 * A simple and slow model of etcd's key space, based on its documentation. It keeps all history in
 * one list, and reads the whole list for each request. It returns message objects for protobufjs.
 */

interface Change {
  readonly main: number;
  readonly sub: number;
  readonly key: KeyString;
  /** Null for a deletion. */
  readonly value: Buffer | null;
  readonly lease: bigint;
}

interface Kv {
  readonly key: KeyString;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
  readonly value: Buffer;
  readonly lease: bigint;
}

export type Message = Record<string, unknown>;

/** The expected result: a message without its top-level header, or an error code. */
export type ModelResult = { readonly revision: number; readonly message: Message } | string;

class Refusal extends Error {}

const SORT_TARGETS = ['key', 'version', 'create', 'mod', 'value'] as const;

export class ReferenceModel {
  revision = 1;
  compactRevision = -1;
  #changes: Change[] = [];
  /** The TTL of each lease in seconds, by id. */
  readonly leases = new Map<bigint, number>();

  /** A model with the keys as they were at `revision`, and without leases. */
  copyAt(revision: number): ReferenceModel {
    const copy = new ReferenceModel();
    copy.revision = revision;
    copy.#changes = this.#changes.filter(({ main }) => main <= revision);
    return copy;
  }

  range(request: RangeRequest): ModelResult {
    return this.#answer(() => this.#range(request));
  }

  put(request: PutRequest): ModelResult {
    return this.#answer(() => {
      this.#checkLease(request);
      return this.#put(request);
    });
  }

  deleteRange(request: DeleteRangeRequest): ModelResult {
    return this.#answer(() => this.#deleteRange(request));
  }

  txn(request: TxnRequest): ModelResult {
    return this.#answer(() => {
      const path = this.#choose(request);
      this.#checkOperations(request, [...path]);
      return this.#runTxn(request, path);
    });
  }

  leaseGrant(id: bigint, ttlSeconds: bigint): ModelResult {
    return this.#answer(() => {
      if (ttlSeconds > 9_000_000_000n) throw new Refusal('KV_LEASE_TTL_TOO_LARGE');
      if (this.leases.has(id)) throw new Refusal('KV_LEASE_EXISTS');
      this.leases.set(id, Number(ttlSeconds));
      return { ID: id.toString(), TTL: Number(ttlSeconds) };
    });
  }

  leaseRevoke(id: bigint): ModelResult {
    return this.#answer(() => {
      if (!this.leases.has(id)) throw new Refusal('KV_LEASE_NOT_FOUND');
      this.#end(id);
      return {};
    });
  }

  /** An expiry of the current term, for an existing lease. */
  leaseExpire(id: bigint): ModelResult {
    return this.#answer(() => {
      this.#end(id);
      return {};
    });
  }

  keysOf(id: bigint): KeyString[] {
    return this.#select('', '\0', this.revision)
      .filter((kv) => kv.lease === id)
      .map((kv) => kv.key);
  }

  compact(revision: number): ModelResult {
    return this.#answer(() => {
      if (revision <= this.compactRevision) throw new Refusal('KV_COMPACTED');
      if (revision > this.revision) throw new Refusal('KV_FUTURE_REVISION');
      this.compactRevision = revision;
      return {};
    });
  }

  /** The events of a revision as watchers receive them, also if it is compacted. */
  eventsAt(revision: number): { readonly key: KeyString; readonly event: Message }[] {
    const changes = this.#changes.filter(({ main }) => main === revision);
    return changes.map(({ key }) => {
      const [previous] = this.#select(key, '', revision - 1);
      const [kv] = this.#select(key, '', revision);
      const deletion = {
        type: 'DELETE',
        kv: { key: Buffer.from(key, 'latin1'), mod_revision: revision },
      };
      return {
        key,
        event: {
          ...(kv ? { kv: kvMessage(kv) } : deletion),
          prev_kv: previous && kvMessage(previous),
        },
      };
    });
  }

  /** The revisions that compaction keeps, as main.sub. */
  kept(): string[] {
    const kept: Change[] = [];
    for (const key of new Set(this.#changes.map((change) => change.key))) {
      const all = this.#changes.filter((change) => change.key === key);
      const past = all.filter((change) => change.main <= this.compactRevision);
      const there = past.filter((change) => change.main === this.compactRevision);
      const newest = past.at(-1);
      if (there.length > 0) kept.push(...there);
      else if (newest !== undefined && newest.value !== null) kept.push(newest);
      kept.push(...all.filter((change) => change.main > this.compactRevision));
    }
    return kept.map(({ main, sub }) => `${main}.${sub}`).sort();
  }

  #end(id: bigint): void {
    for (const key of this.keysOf(id)) this.#change(key, null, 0n);
    this.leases.delete(id);
  }

  #checkLease({ lease }: PutRequest): void {
    if (lease !== 0n && !this.leases.has(lease)) throw new Refusal('KV_LEASE_NOT_FOUND');
  }

  #answer(run: () => Message): ModelResult {
    const before = [...this.#changes];
    try {
      const message = run();
      this.revision = this.#visible();
      return { revision: this.revision, message };
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      this.#changes = before;
      return error.message;
    }
  }

  /** The revision after the changes so far. */
  #visible(): number {
    return Math.max(this.revision, this.#changes.at(-1)?.main ?? 0);
  }

  #select(first: KeyString, rangeEnd: KeyString, revision: number): Kv[] {
    const end = endOf(first, rangeEnd);
    const state = new Map<KeyString, Kv>();
    for (const { main, key, value, lease } of this.#changes) {
      if (main > revision || key < first || (end !== null && key >= end)) continue;
      const before = state.get(key);
      if (value === null) {
        state.delete(key);
      } else {
        state.set(key, {
          key,
          value,
          lease,
          mod: main,
          create: before?.create ?? main,
          version: (before?.version ?? 0) + 1,
        });
      }
    }
    return [...state.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  #change(key: KeyString, value: Buffer | null, lease: bigint): void {
    const main = this.revision + 1;
    const sub = this.#changes.filter((change) => change.main === main).length;
    this.#changes.push({ main, sub, key, value, lease });
  }

  #range(request: RangeRequest): Message {
    const current = this.#visible();
    if (request.revision > current) throw new Refusal('KV_FUTURE_REVISION');
    const at = request.revision <= 0 ? current : request.revision;
    if (at < this.compactRevision) throw new Refusal('KV_COMPACTED');
    const all = this.#select(request.key, request.rangeEnd, at);
    if (request.countOnly) return rangeResponse([], false, all.length);

    const target = SORT_TARGETS[request.sortTarget];
    const hasFilter = [
      request.minModRevision,
      request.maxModRevision,
      request.minCreateRevision,
      request.maxCreateRevision,
    ].some((bound) => bound !== 0);
    let kvs = all;
    if (request.limit > 0 && request.sortOrder === 0 && !hasFilter) {
      kvs = kvs.slice(0, request.limit + 1);
    }
    if (request.maxModRevision !== 0) kvs = kvs.filter((kv) => kv.mod <= request.maxModRevision);
    if (request.minModRevision !== 0) kvs = kvs.filter((kv) => kv.mod >= request.minModRevision);
    if (request.maxCreateRevision !== 0) {
      kvs = kvs.filter((kv) => kv.create <= request.maxCreateRevision);
    }
    if (request.minCreateRevision !== 0) {
      kvs = kvs.filter((kv) => kv.create >= request.minCreateRevision);
    }
    if (target !== undefined) {
      const sign = request.sortOrder === 2 ? -1 : 1;
      kvs = [...kvs].sort((a, b) => sign * order(a[target], b[target]));
    }
    const more = request.limit > 0 && kvs.length > request.limit;
    if (more) kvs = kvs.slice(0, request.limit);
    const hasLeases = request.sortTarget === SortTarget.VALUE;
    const keyOnly = (kv: Kv): Kv => ({
      ...kv,
      value: Buffer.alloc(0),
      lease: hasLeases ? kv.lease : 0n,
    });
    const kvMessages = kvs.map((kv) => kvMessage(request.keysOnly ? keyOnly(kv) : kv));
    return rangeResponse(kvMessages, more, all.length);
  }

  #put(request: PutRequest): Message {
    const [previous] = this.#select(request.key, '', this.#visible());
    if ((request.ignoreValue || request.ignoreLease) && previous === undefined) {
      throw new Refusal('KV_KEY_NOT_FOUND');
    }
    const value = request.ignoreValue && previous !== undefined ? previous.value : request.value;
    const lease = request.ignoreLease && previous !== undefined ? previous.lease : request.lease;
    this.#change(request.key, value, lease);
    return request.prevKv && previous !== undefined ? { prev_kv: kvMessage(previous) } : {};
  }

  #deleteRange(request: DeleteRangeRequest): Message {
    const found = this.#select(request.key, request.rangeEnd, this.#visible());
    for (const kv of found) this.#change(kv.key, null, 0n);
    return {
      ...(found.length > 0 ? { deleted: found.length } : {}),
      ...(request.prevKv ? { prev_kvs: found.map(kvMessage) } : {}),
    };
  }

  /**
   * Whether the transaction succeeds, followed by the same for each executed nested one, depth
   * first.
   */
  #choose(request: TxnRequest): boolean[] {
    const succeeded = request.compare.every((compare) => this.#holds(compare));
    const path = [succeeded];
    for (const operation of succeeded ? request.success : request.failure) {
      if (operation.request === undefined) throw new Refusal('KV_KEY_NOT_FOUND');
      if (operation.request.case === 'requestTxn') {
        path.push(...this.#choose(operation.request.value));
      }
    }
    return path;
  }

  #holds(compare: Compare): boolean {
    const found = this.#select(compare.key, compare.rangeEnd, this.revision);
    if (found.length === 0) {
      if (compare.target === CompareTarget.VALUE) return false;
      return compareKv(compare, {
        key: '',
        create: 0,
        mod: 0,
        version: 0,
        value: Buffer.alloc(0),
        lease: 0n,
      });
    }
    return found.every((kv) => compareKv(compare, kv));
  }

  #checkOperations(request: TxnRequest, path: boolean[]): void {
    for (const { request: operation } of branch(request, path)) {
      if (operation?.case === 'requestTxn') this.#checkOperations(operation.value, path);
      if (operation?.case === 'requestPut') {
        const put = operation.value;
        this.#checkLease(put);
        const isAbsent = this.#select(put.key, '', this.revision).length === 0;
        if ((put.ignoreValue || put.ignoreLease) && isAbsent) throw new Refusal('KV_KEY_NOT_FOUND');
      }
      if (operation?.case !== 'requestRange' || operation.value.revision === 0) continue;
      if (operation.value.revision > this.revision) throw new Refusal('KV_FUTURE_REVISION');
      if (operation.value.revision < this.compactRevision) throw new Refusal('KV_COMPACTED');
    }
  }

  #runTxn(request: TxnRequest, path: boolean[]): Message {
    const succeeded = path[0] as boolean;
    const responses = branch(request, path).map((operation) => this.#runOperation(operation, path));
    return { ...(succeeded ? { succeeded } : {}), responses };
  }

  #runOperation({ request }: RequestOp, path: boolean[]): Message {
    const withHeader = (message: Message): Message => ({
      header: { revision: this.#visible() },
      ...message,
    });
    switch (request?.case) {
      case 'requestRange':
        return { response_range: withHeader(this.#range(request.value)) };
      case 'requestPut':
        return { response_put: withHeader(this.#put(request.value)) };
      case 'requestDeleteRange': {
        const message = this.#deleteRange(request.value);
        return { response_delete_range: withHeader(message) };
      }
      case 'requestTxn':
        return { response_txn: { header: {}, ...this.#runTxn(request.value, path) } };
      case undefined:
        throw new Refusal('KV_KEY_NOT_FOUND');
    }
  }
}

/** Removes and returns the first result. */
function branch(request: TxnRequest, path: boolean[]): readonly RequestOp[] {
  return path.shift() === true ? request.success : request.failure;
}

function compareKv(compare: Compare, kv: Kv): boolean {
  const { targetUnion } = compare;
  const given = <T extends number | bigint | Buffer>(kind: string, otherwise: T): T =>
    targetUnion?.case === kind ? (targetUnion.value as T) : otherwise;
  const signs: Record<number, number> = {
    [CompareTarget.VERSION]: order(kv.version, given('version', 0)),
    [CompareTarget.CREATE]: order(kv.create, given('createRevision', 0)),
    [CompareTarget.MOD]: order(kv.mod, given('modRevision', 0)),
    [CompareTarget.VALUE]: order(kv.value, given('value', Buffer.alloc(0))),
    [CompareTarget.LEASE]: order(kv.lease, given('lease', 0n)),
  };
  const sign = signs[compare.target] ?? 0;
  if (compare.result === CompareResult.EQUAL) return sign === 0;
  if (compare.result === CompareResult.GREATER) return sign > 0;
  if (compare.result === CompareResult.LESS) return sign < 0;
  return compare.result === CompareResult.NOT_EQUAL ? sign !== 0 : true;
}

function order(
  a: number | bigint | KeyString | Buffer,
  b: number | bigint | KeyString | Buffer,
): number {
  if (Buffer.isBuffer(a) && Buffer.isBuffer(b)) return Buffer.compare(a, b);
  return a < b ? -1 : a > b ? 1 : 0;
}

function rangeResponse(kvs: Message[], more: boolean, count: number): Message {
  return { kvs, ...(more ? { more } : {}), ...(count > 0 ? { count } : {}) };
}

function kvMessage(kv: Kv): Message {
  return {
    key: Buffer.from(kv.key, 'latin1'),
    create_revision: kv.create,
    mod_revision: kv.mod,
    version: kv.version,
    ...(kv.value.length > 0 ? { value: kv.value } : {}),
    ...(kv.lease !== 0n ? { lease: kv.lease.toString() } : {}),
  };
}
