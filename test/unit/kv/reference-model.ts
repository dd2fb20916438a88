import { exclusiveEnd } from '../../../src/kv/key.js';
import type * as api from '../../../src/rpc/generated/etcdserverpb.js';

/*
 * A simple and slow model of etcd's key space, based on its documentation. It keeps all history in
 * one list, and reads the whole list for each request. It returns message objects for protobufjs.
 */

/** A key after a change. The version of a deleted key is 0. */
interface Kv {
  readonly key: string;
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

function refuseIf(isRefused: boolean, code: string): void {
  if (isRefused) throw new Refusal(code);
}

const ABSENT: Kv = { key: '', create: 0, mod: 0, version: 0, value: Buffer.alloc(0), lease: 0n };
/** In the order of the enums in rpc.proto. */
const SORT_TARGETS = ['key', 'version', 'create', 'mod', 'value'] as const;
const COMPARE_TARGETS = ['version', 'create', 'mod', 'value', 'lease'] as const;
const COMPARE_OPERANDS = ['version', 'createRevision', 'modRevision', 'value', 'lease'];

export class ReferenceModel {
  revision = 1;
  compactRevision = -1;
  #history: Kv[] = [];
  /** The TTL of each lease in seconds, by id. */
  readonly leases = new Map<bigint, number>();

  /** A model with the keys as they were at `revision`, without leases and without a compaction. */
  copyAt(revision: number): ReferenceModel {
    const copy = new ReferenceModel();
    copy.revision = revision;
    copy.#history = this.#history.filter(({ mod }) => mod <= revision);
    return copy;
  }

  range(request: api.RangeRequest) {
    return this.#answer(() => this.#range(request));
  }

  put(request: api.PutRequest) {
    return this.#answer(() => {
      this.#checkPut(request);
      return this.#put(request);
    });
  }

  deleteRange(request: api.DeleteRangeRequest) {
    return this.#answer(() => this.#deleteRange(request));
  }

  /** All comparisons and checks see the keys as they were before the transaction. */
  txn(request: api.TxnRequest) {
    return this.#answer(() => {
      const { succeeded, operations } = this.#choose(request);
      this.#checkOperations(operations);
      return omitDefaults({ succeeded, responses: this.#run(operations) });
    });
  }

  leaseGrant(id: bigint, ttlSeconds: bigint) {
    return this.#answer(() => {
      refuseIf(ttlSeconds > 9_000_000_000n, 'KV_LEASE_TTL_TOO_LARGE');
      refuseIf(this.leases.has(id), 'KV_LEASE_EXISTS');
      this.leases.set(id, Number(ttlSeconds));
      return { ID: String(id), TTL: Number(ttlSeconds) };
    });
  }

  /** Also stands for an expiry. */
  leaseRevoke(id: bigint) {
    return this.#answer(() => {
      refuseIf(!this.leases.delete(id), 'KV_LEASE_NOT_FOUND');
      for (const key of this.keysOf(id)) this.#delete(key);
      return {};
    });
  }

  keysOf(id: bigint): string[] {
    return this.#select('', '\0').flatMap(({ key, lease }) => (lease === id ? [key] : []));
  }

  compact(revision: number) {
    return this.#answer(() => {
      refuseIf(revision <= this.compactRevision, 'KV_COMPACTED');
      refuseIf(revision > this.revision, 'KV_FUTURE_REVISION');
      this.compactRevision = revision;
      return {};
    });
  }

  /** The events of these revisions as watchers receive them, even if they are compacted. */
  eventsBetween(first: number, last: number) {
    const changes = this.#history.filter(({ mod }) => first <= mod && mod <= last);
    return changes.map((kv) => ({
      key: kv.key,
      revision: kv.mod,
      event: {
        type: kv.version === 0 ? 'DELETE' : undefined,
        kv: toMessage(kv),
        prev_kv: this.#select(kv.key, '', kv.mod - 1).map(toMessage)[0],
      },
    }));
  }

  /** The revisions that compaction keeps, as main.sub. */
  kept(): string[] {
    const { compactRevision } = this;
    const current = this.#select('', '\0', compactRevision);
    const isKept = (kv: Kv) => kv.mod >= compactRevision || current.includes(kv);
    const sub = (kv: Kv) => this.#history.filter(({ mod }) => mod === kv.mod).indexOf(kv);
    return this.#history
      .filter(isKept)
      .map((kv) => `${kv.mod}.${sub(kv)}`)
      .sort();
  }

  #answer(run: () => Message): ModelResult {
    const { length } = this.#history;
    try {
      const message = run();
      this.revision = this.#visible();
      return { revision: this.revision, message };
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      this.#history.length = length;
      return error.message;
    }
  }

  /** The revision after the changes so far. */
  #visible(): number {
    return Math.max(this.revision, this.#history.at(-1)?.mod ?? 0);
  }

  #select(first: string, rangeEnd = '', revision = Infinity): Kv[] {
    const end = exclusiveEnd(first, rangeEnd);
    const latest = new Map<string, Kv>();
    for (const kv of this.#history) {
      const { key, mod } = kv;
      if (mod <= revision && key >= first && (end === null || key < end)) latest.set(key, kv);
    }
    return [...latest.values()].filter((kv) => kv.version > 0).sort((a, b) => order(a.key, b.key));
  }

  #checkRevision(revision: number, current: number): void {
    refuseIf(revision > current, 'KV_FUTURE_REVISION');
    refuseIf(revision < this.compactRevision, 'KV_COMPACTED');
  }

  #range(request: api.RangeRequest): Message {
    const { limit, sortOrder, minModRevision, maxModRevision } = request;
    const { minCreateRevision, maxCreateRevision } = request;
    const at = request.revision > 0 ? request.revision : this.#visible();
    this.#checkRevision(at, this.#visible());
    let kvs = this.#select(request.key, request.rangeEnd, at);
    const count = kvs.length;
    if (request.countOnly) return omitDefaults({ count });

    const hasFilter = minModRevision || maxModRevision || minCreateRevision || maxCreateRevision;
    if (limit > 0 && sortOrder === 0 && !hasFilter) kvs = kvs.slice(0, limit + 1);
    const target = SORT_TARGETS[request.sortTarget]!;
    kvs = kvs
      .filter(({ mod }) => isWithin(mod, minModRevision, maxModRevision))
      .filter(({ create }) => isWithin(create, minCreateRevision, maxCreateRevision))
      .sort((a, b) => (sortOrder === 2 ? -1 : 1) * order(a[target], b[target]));
    const more = limit > 0 && kvs.length > limit;
    if (more) kvs.length = limit;
    const omitted = { value: ABSENT.value, ...(target !== 'value' && { lease: 0n }) };
    if (request.keysOnly) kvs = kvs.map((kv) => ({ ...kv, ...omitted }));
    return omitDefaults({ kvs: kvs.map(toMessage), more, count });
  }

  #checkPut({ key, lease, ignoreValue, ignoreLease }: api.PutRequest): void {
    refuseIf(lease !== 0n && !this.leases.has(lease), 'KV_LEASE_NOT_FOUND');
    refuseIf((ignoreValue || ignoreLease) && this.#select(key).length === 0, 'KV_KEY_NOT_FOUND');
  }

  #put(request: api.PutRequest): Message {
    // An earlier operation of the transaction may have deleted the key.
    this.#checkPut(request);
    const [previous = ABSENT] = this.#select(request.key);
    const mod = this.revision + 1;
    this.#history.push({
      key: request.key,
      create: previous.create || mod,
      mod,
      version: previous.version + 1,
      value: (request.ignoreValue ? previous : request).value,
      lease: (request.ignoreLease ? previous : request).lease,
    });
    return request.prevKv && previous !== ABSENT ? { prev_kv: toMessage(previous) } : {};
  }

  #delete(key: string): void {
    this.#history.push({ ...ABSENT, key, mod: this.revision + 1 });
  }

  #deleteRange({ key, rangeEnd, prevKv }: api.DeleteRangeRequest): Message {
    const found = this.#select(key, rangeEnd);
    for (const kv of found) this.#delete(kv.key);
    return omitDefaults({ deleted: found.length, prev_kvs: prevKv && found.map(toMessage) });
  }

  #choose({ compare, success, failure }: api.TxnRequest) {
    const succeeded = compare.every((comparison) => {
      const found = this.#select(comparison.key, comparison.rangeEnd, this.revision);
      if (found.length > 0) return found.every((kv) => holds(comparison, kv));
      return COMPARE_TARGETS[comparison.target] !== 'value' && holds(comparison, ABSENT);
    });
    return { succeeded, operations: succeeded ? success : failure };
  }

  /** The operations that will be executed, including those of nested transactions. */
  #flatten(operations: readonly api.RequestOp[]): api.RequestOp['request'][] {
    return operations.flatMap(({ request }) =>
      request?.case === 'requestTxn'
        ? this.#flatten(this.#choose(request.value).operations)
        : request,
    );
  }

  #checkOperations(operations: readonly api.RequestOp[]): void {
    const requests = this.#flatten(operations);
    refuseIf(requests.includes(undefined), 'KV_KEY_NOT_FOUND');
    for (const request of requests) {
      if (request?.case === 'requestPut') this.#checkPut(request.value);
      if (request?.case === 'requestRange' && request.value.revision !== 0) {
        this.#checkRevision(request.value.revision, this.revision);
      }
    }
  }

  #run(operations: readonly api.RequestOp[]): Message[] {
    const withHeader = (message: Message) => ({
      header: { revision: this.#visible() },
      ...message,
    });
    return operations.map(({ request }) => {
      const { case: kind, value } = request!;
      if (kind === 'requestRange') return { response_range: withHeader(this.#range(value)) };
      if (kind === 'requestPut') return { response_put: withHeader(this.#put(value)) };
      if (kind === 'requestDeleteRange') {
        return { response_delete_range: withHeader(this.#deleteRange(value)) };
      }
      const { succeeded, operations: nested } = this.#choose(value);
      return {
        response_txn: omitDefaults({ header: {}, succeeded, responses: this.#run(nested) }),
      };
    });
  }
}

/** A bound of 0 means that there is none. */
function isWithin(revision: number, min: number, max: number): boolean {
  return revision >= min && (max === 0 || revision <= max);
}

/**
 * An operand of another type counts as empty. An unknown target is equal, an unknown result true.
 */
function holds({ target, targetUnion, result }: api.Compare, kv: Kv): boolean {
  const field = COMPARE_TARGETS[target];
  const operand = targetUnion?.case === COMPARE_OPERANDS[target] ? targetUnion?.value : undefined;
  const sign = field ? order(kv[field], operand ?? ABSENT[field]) : 0;
  // EQUAL, GREATER, LESS and NOT_EQUAL.
  return [sign === 0, sign > 0, sign < 0, sign !== 0][result] ?? true;
}

function order(a: Kv[keyof Kv], b: Kv[keyof Kv]): number {
  if (Buffer.isBuffer(a) && Buffer.isBuffer(b)) return Buffer.compare(a, b);
  return a < b ? -1 : a > b ? 1 : 0;
}

function toMessage({ key, create, mod, version, value, lease }: Kv): Message {
  return omitDefaults({
    key: Buffer.from(key, 'latin1'),
    create_revision: create,
    mod_revision: mod,
    version,
    value: value.length > 0 && value,
    lease: lease && String(lease),
  });
}

/** protobufjs would encode them, and etcd does not. */
function omitDefaults(message: Message): Message {
  return Object.fromEntries(Object.entries(message).filter(([, value]) => value));
}
