import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../src/client/channel.js';
import { aborted } from '../../src/client/errors.js';
import { checkTxn } from '../../src/kv/checks.js';
import type { Clock } from '../../src/lib/clock.js';
import { onAbort } from '../../src/lib/on-abort.js';
import {
  type Compare,
  KVService,
  LeaseService,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type TxnRequest,
  type TxnResponse,
  type WatchCreateRequest,
  WatchService,
} from '../../src/rpc/generated/etcdserverpb.js';
import type { Event, KeyValue } from '../../src/rpc/generated/mvccpb.js';
import type { Input } from '../../src/rpc/message.js';
import { EtcdError, Status } from '../../src/rpc/status.js';

/** The server raises shorter TTLs. */
const MIN_TTL_SECONDS = 2;
/** The default of `--max-txn-ops`. */
const MAX_TXN_OPS = 128;
const EMPTY = Buffer.alloc(0);

/**
 * The key space of a cluster, as far as recipes use it. Keys are strings with one character per
 * byte.
 */
export class FakeCluster {
  revision = 1;
  compactRevision = 0;
  /** The number of reads. */
  reads = 0;
  readonly leases = new Map<bigint, { readonly ttlSeconds: number; until: number }>();
  /** Like `--max-leases-per-user`. */
  maxLeases = Infinity;
  readonly #kvs = new Map<string, KeyValue>();
  readonly #history: Event[] = [];
  readonly #watches = new Set<(events: readonly Event[]) => void>();
  #pending: Event[] = [];
  #lastLease = 0n;

  constructor(private readonly clock: Clock) {}

  keys(): string[] {
    return [...this.#kvs.keys()].sort();
  }

  valueOf(key: string): string | undefined {
    return this.#kvs.get(key)?.value.toString();
  }

  put(key: string, value: string, lease = 0n): void {
    this.txn({
      compare: [],
      success: [
        { request: { case: 'requestPut', value: { key, value: Buffer.from(value), lease } } },
      ],
    });
  }

  delete(key: string): void {
    this.txn({ success: [{ request: { case: 'requestDeleteRange', value: { key } } }] });
  }

  range({
    key,
    rangeEnd,
    sortTarget,
    sortOrder,
    limit,
    maxCreateRevision,
    revision,
  }: RangeRequest): RangeResponse {
    this.reads++;
    // Only for one key, at a revision that has changed it.
    if (revision > 0 && rangeEnd.length === 0) {
      if (revision < this.compactRevision) {
        throw new ChannelError(Status.OUT_OF_RANGE, EtcdError.compacted);
      }
      const kvs = this.#history.flatMap(({ kv }) =>
        kv?.modRevision === revision && kv.key.toString() === key.toString() ? [kv] : [],
      );
      return { header: this.header, kvs, more: false, count: kvs.length };
    }
    const isIn = inRange(key, rangeEnd);
    const found = [...this.#kvs]
      .filter(
        ([name, kv]) =>
          isIn(name) && (maxCreateRevision === 0 || kv.createRevision <= maxCreateRevision),
      )
      .sort(([a, one], [b, other]) =>
        sortTarget === 0 ? (a < b ? -1 : 1) : one.createRevision - other.createRevision,
      )
      .map(([, kv]) => kv);
    if (sortOrder === 2) found.reverse();
    const kvs = limit === 0 ? found : found.slice(0, limit);
    return { header: this.header, kvs, more: kvs.length < found.length, count: found.length };
  }

  txn(input: Input<TxnRequest>): TxnResponse {
    const request = KVService.Txn.request.decode(KVService.Txn.request.encode(input));
    checkTxn(request, MAX_TXN_OPS);
    const response = this.#txn(request);
    this.#commit();
    return { ...response, header: this.header };
  }

  #txn({ compare, success, failure }: TxnRequest): TxnResponse {
    const succeeded = compare.every((one) => this.#holds(one));
    const responses = (succeeded ? success : failure).map((one) => ({
      response: this.#execute(one),
    }));
    return { header: undefined, succeeded, responses };
  }

  grant(ttlSeconds: number, wanted = 0n): { readonly ID: bigint; readonly TTL: number } {
    const TTL = Math.max(ttlSeconds, MIN_TTL_SECONDS);
    if (this.leases.has(wanted)) {
      throw new ChannelError(Status.FAILED_PRECONDITION, EtcdError.leaseExists);
    }
    if (this.leases.size >= this.maxLeases) {
      throw new ChannelError(Status.FAILED_PRECONDITION, 'raftkv: the user has too many leases');
    }
    const ID = wanted || ++this.#lastLease;
    this.leases.set(ID, { ttlSeconds: TTL, until: this.clock.now() + TTL * 1_000 });
    return { ID, TTL };
  }

  renew(ID: bigint): { readonly ID: bigint; readonly TTL: number } {
    const lease = this.leases.get(ID);
    if (lease) lease.until = this.clock.now() + lease.ttlSeconds * 1_000;
    return { ID, TTL: lease?.ttlSeconds ?? 0 };
  }

  revoke(id: bigint): void {
    if (!this.leases.delete(id)) throw new ChannelError(Status.NOT_FOUND, EtcdError.leaseNotFound);
    for (const [key, kv] of this.#kvs) if (kv.lease === id) this.#remove(key);
    this.#commit();
  }

  /** Discards the history, as an automatic compaction does. */
  compact(): void {
    this.compactRevision = this.revision;
    this.#history.splice(
      0,
      this.#history.findIndex(({ kv }) => kv?.modRevision === this.revision),
    );
  }

  /** Ends the leases whose time is over. */
  expire(): void {
    for (const [id, { until }] of this.leases) if (until <= this.clock.now()) this.revoke(id);
  }

  /** Returns a function that ends the watch. */
  watch(request: WatchCreateRequest, tell: (events: readonly Event[]) => void): () => void {
    const isIn = inRange(request.key, request.rangeEnd);
    const listener = (events: readonly Event[]): void => {
      const wanted = events.filter(
        ({ type, kv }) => isIn(kv?.key.toString('latin1') ?? '') && !request.filters.includes(type),
      );
      if (wanted.length > 0) {
        tell(wanted.map((event) => (request.prevKv ? event : { ...event, prevKv: undefined })));
      }
    };
    this.#watches.add(listener);
    if (request.startRevision > 0) {
      listener(this.#history.filter(({ kv }) => (kv?.modRevision ?? 0) >= request.startRevision));
    }
    return () => this.#watches.delete(listener);
  }

  get header() {
    return { clusterId: 1n, memberId: 2n, revision: this.revision, raftTerm: 3 };
  }

  #holds({ key, result, targetUnion }: Compare): boolean {
    const kv = this.#kvs.get(key);
    if (targetUnion === undefined) return false;
    if (targetUnion.case === 'value') return kv !== undefined && kv.value.equals(targetUnion.value);
    const stored = Number(kv?.[targetUnion.case] ?? 0);
    const expected = Number(targetUnion.value);
    return (
      [stored === expected, stored > expected, stored < expected, stored !== expected][result] ??
      false
    );
  }

  #execute({ request }: RequestOp): TxnResponse['responses'][number]['response'] {
    switch (request?.case) {
      case 'requestTxn':
        return { case: 'responseTxn', value: this.#txn(request.value) };
      case 'requestRange':
        return { case: 'responseRange', value: this.range(request.value) };
      case 'requestDeleteRange': {
        const { key, rangeEnd } = request.value;
        const gone = this.keys().filter(inRange(key, rangeEnd));
        for (const one of gone) this.#remove(one);
        return {
          case: 'responseDeleteRange',
          value: { header: undefined, deleted: gone.length, prevKvs: [] },
        };
      }
      case 'requestPut': {
        const { key, value, lease, ignoreLease } = request.value;
        if (lease !== 0n && !this.leases.has(lease)) {
          throw new ChannelError(Status.NOT_FOUND, EtcdError.leaseNotFound);
        }
        const old = this.#kvs.get(key);
        const modRevision = this.revision + 1;
        const createRevision = old?.createRevision ?? modRevision;
        const kv = {
          key: Buffer.from(key, 'latin1'),
          value,
          createRevision,
          modRevision,
          version: (old?.version ?? 0) + 1,
        };
        this.#kvs.set(key, { ...kv, lease: ignoreLease ? (old?.lease ?? 0n) : lease });
        this.#pending.push({ type: 0, kv: this.#kvs.get(key), prevKv: old });
        return { case: 'responsePut', value: { header: undefined, prevKv: undefined } };
      }
      default:
        return undefined;
    }
  }

  #remove(key: string): void {
    const prevKv = this.#kvs.get(key);
    this.#kvs.delete(key);
    const kv = {
      key: Buffer.from(key, 'latin1'),
      value: EMPTY,
      createRevision: 0,
      version: 0,
      lease: 0n,
    };
    this.#pending.push({ type: 1, kv: { ...kv, modRevision: this.revision + 1 }, prevKv });
  }

  #commit(): void {
    const events = this.#pending.splice(0);
    if (events.length === 0) return;
    this.revision++;
    this.#history.push(...events);
    for (const tell of [...this.#watches]) tell(events);
  }
}

function inRange(key: string, rangeEnd: string): (candidate: string) => boolean {
  if (rangeEnd === '') return (candidate) => candidate === key;
  return (candidate) => candidate >= key && (rangeEnd === '\0' || candidate < rangeEnd);
}

/**
 * What happens to a request. `noLeader`: rejected. `lost`: the connection breaks before the
 * response; the request was executed. `stuck`: no response until the timeout. `refused`:
 * rejected with an error that the client does not retry.
 */
export type Fate = 'done' | 'noLeader' | 'lost' | 'stuck' | 'refused';

const CANCELLED = new ChannelError(Status.CANCELLED, 'cancelled');

/** A connection to a FakeCluster, with faults. */
export class FakeChannel implements Channel {
  readonly endpoint = 'fake';
  /** The names of the called methods. */
  readonly requests: string[] = [];
  fate: (method: string) => Fate = () => 'done';
  readonly #closed = new AbortController();
  /** Functions that end the open streams. */
  readonly #streams = new Set<(error: ChannelError | null) => void>();

  constructor(
    private readonly cluster: FakeCluster,
    private readonly clock: Clock,
  ) {}

  get streams(): number {
    return this.#streams.size;
  }

  get isConnected(): boolean {
    return !this.#closed.signal.aborted;
  }

  async ready(_timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (this.#closed.signal.aborted || signal?.aborted === true) {
      throw aborted(this.endpoint, signal);
    }
  }

  async unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    const method = call.path.split('/').at(-1) ?? '';
    this.requests.push(method);
    const fate = this.fate(method);
    await Promise.resolve();
    if (fate === 'noLeader') throw new ChannelError(Status.UNAVAILABLE, EtcdError.noLeader);
    if (fate === 'refused') throw new ChannelError(Status.DATA_LOSS, 'etcdserver: corrupt cluster');
    if (fate === 'stuck') {
      await new Promise((resolve) => {
        for (const signal of [call.signal, this.#closed.signal]) {
          if (signal) onAbort(signal, () => resolve(null));
        }
        if (call.timeoutMs !== Infinity) {
          void this.clock.sleep(call.timeoutMs, call.signal).then(resolve);
        }
      });
      const isLate = call.signal?.aborted !== true && !this.#closed.signal.aborted;
      throw new ChannelError(isLate ? Status.DEADLINE_EXCEEDED : Status.CANCELLED, 'no answer');
    }
    const response = this.#answer(method, request);
    if (fate === 'lost') throw new ChannelError(Status.UNAVAILABLE, 'the connection broke');
    return response;
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    let stopWatch = (): void => undefined;
    let removeListener = (): void => undefined;
    const stop = (): void => {
      removeListener();
      if (this.#streams.delete(finish)) stopWatch();
    };
    const finish = (error: ChannelError | null): void => {
      if (!this.#streams.has(finish)) return;
      stop();
      listener.onEnd(error);
    };
    this.#streams.add(finish);
    if (call.signal) removeListener = onAbort(call.signal, () => finish(CANCELLED));
    const reply = (response: Buffer): void => {
      if (this.#streams.has(finish)) listener.onMessage(response);
    };
    return {
      end: () => undefined,
      cancel: stop,
      send: (message) => {
        if (call.path === WatchService.Watch.path) {
          setImmediate(() => {
            if (this.#streams.has(finish)) stopWatch = this.#watch(message, reply);
          });
        } else {
          // The client sends one renewal per stream.
          const end = (response: Buffer): void => (reply(response), finish(null));
          this.unary(call, message).then(end, (error: ChannelError) => finish(error));
        }
        return true;
      },
    };
  }

  /** Breaks the connections of all streams. */
  breakStreams(): void {
    for (const finish of [...this.#streams]) {
      finish(new ChannelError(Status.UNAVAILABLE, 'the connection broke'));
    }
  }

  close(): void {
    this.#closed.abort();
    for (const finish of [...this.#streams]) finish(CANCELLED);
  }

  #watch(message: Uint8Array, reply: (response: Buffer) => void): () => void {
    const { request, response } = WatchService.Watch;
    const { requestUnion } = request.decode(message);
    const send = (fields: Parameters<typeof response.encode>[0]): void =>
      reply(response.encode({ header: this.cluster.header, ...fields }));
    if (requestUnion?.case === 'progressRequest') send({ watchId: -1n });
    if (requestUnion?.case !== 'createRequest') return () => undefined;
    const { startRevision } = requestUnion.value;
    send({ created: true });
    const { compactRevision } = this.cluster;
    if (startRevision > 0 && startRevision < compactRevision) {
      send({ canceled: true, compactRevision });
    }
    return this.cluster.watch(requestUnion.value, (events) => send({ events }));
  }

  #answer(method: string, bytes: Uint8Array): Buffer {
    const { cluster } = this;
    const { header } = cluster;
    switch (method) {
      case 'Range':
        return KVService.Range.response.encode(
          cluster.range(KVService.Range.request.decode(bytes)),
        );
      case 'Txn':
        return KVService.Txn.response.encode(cluster.txn(KVService.Txn.request.decode(bytes)));
      case 'Put': {
        const value = KVService.Put.request.decode(bytes);
        return KVService.Put.response.encode(
          cluster.txn({ success: [{ request: { case: 'requestPut', value } }] }),
        );
      }
      case 'DeleteRange': {
        const value = KVService.DeleteRange.request.decode(bytes);
        cluster.txn({ success: [{ request: { case: 'requestDeleteRange', value } }] });
        return KVService.DeleteRange.response.encode({ header: cluster.header });
      }
      case 'LeaseGrant': {
        const { TTL, ID } = LeaseService.LeaseGrant.request.decode(bytes);
        return LeaseService.LeaseGrant.response.encode({ header, ...cluster.grant(TTL, ID) });
      }
      case 'LeaseKeepAlive': {
        const { ID } = LeaseService.LeaseKeepAlive.request.decode(bytes);
        return LeaseService.LeaseKeepAlive.response.encode({ header, ...cluster.renew(ID) });
      }
      case 'LeaseRevoke':
        cluster.revoke(LeaseService.LeaseRevoke.request.decode(bytes).ID);
        return LeaseService.LeaseRevoke.response.encode({ header });
      default:
        throw new ChannelError(Status.UNIMPLEMENTED, method);
    }
  }
}
