import { type Command, CommandKind, decodeCommand } from '../../src/kv/commands.js';
import { KvError } from '../../src/kv/errors.js';
import type { KvResult } from '../../src/kv/results.js';
import { promised } from '../../src/member/api.js';
import { MemberError } from '../../src/member/errors.js';
import type { Member } from '../../src/member/member.js';
import type { LogEntry } from '../../src/raft/messages.js';
import * as api from '../../src/rpc/generated/etcdserverpb.js';
import { LeaseExpire } from '../../src/rpc/generated/raftkv.commands.js';
import type { Input } from '../../src/rpc/message.js';
import type { Scheduler } from '../../src/testing/simulation/scheduler.js';
import { type Message, type ModelResult, ReferenceModel } from '../kv/reference-model.js';
import { root } from '../wire/etcd-messages.js';
import { assertInvariant } from './violation.js';

const RESPONSES = {
  put: 'PutResponse',
  deleteRange: 'DeleteRangeResponse',
  txn: 'TxnResponse',
  compact: 'CompactionResponse',
};

/**
 * With these errors a member promises that the request has no effect and never will
 * (src/member/errors.ts).
 */
const REFUSALS = new Set(['MEMBER_LEADER_CHANGED', 'MEMBER_NO_LEADER', 'MEMBER_TOO_MANY_REQUESTS']);

/** Field 1000, of 32 bits. Members ignore it, and it makes each write recognizable in the log. */
const NUMBER_TAG = [0xc5, 0x3e];

interface Write {
  readonly number: number;
  isRefused: boolean;
  /** Null until it is committed. */
  answer: ModelResult | null;
}

/** Times are those of the simulation. */
interface Lease {
  readonly grantIndex: number;
  readonly ttlSeconds: number;
  renewedMs: number;
  expiredMs: number;
}

/**
 * Applies the committed log to a model of etcd, and compares every response with it. This proves
 * linearizability without a search: a write takes effect at its place in the log, and a read at a
 * revision that was the latest one at some moment while the read waited.
 */
export class Oracle {
  model = new ReferenceModel();
  #appliedIndex = 0;
  /** By the bytes of their requests. */
  readonly #writes = new Map<string, Write>();
  readonly #leases = new Map<bigint, Lease>();

  /** @param fastestRate of any clock: 1.1 gains ten percent */
  constructor(
    private readonly scheduler: Scheduler,
    private readonly fastestRate: number,
    firstRevision = 1,
  ) {
    if (firstRevision > 1) this.model.revision = this.model.compactRevision = firstRevision;
  }

  /** For a repair: begins with the keys of `parent` at `revision`, and then applies `entries`. */
  inherit(parent: Oracle, revision: number, entries: readonly LogEntry[]): void {
    const raised = this.model.revision;
    this.model = parent.model.copyAt(revision);
    this.apply(entries);
    this.model.revision = this.model.compactRevision = raised;
  }

  /** A member is about to apply these entries. Only the first member to reach an index counts. */
  apply(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      if (entry.index <= this.#appliedIndex || entry.payload.length === 0) continue;
      this.#appliedIndex = entry.index;
      const command = decodeCommand(entry.payload);
      const answer = this.#execute(entry, command);
      const write = this.#writes.get(command.request.toString('latin1'));
      if (write === undefined) continue;
      assertInvariant(
        write.answer === null,
        'exactly once',
        () => `write #${write.number} is committed twice`,
      );
      assertInvariant(
        !write.isRefused,
        'exactly once',
        () => `write #${write.number} is committed after its refusal`,
      );
      write.answer = answer;
    }
  }

  #execute({ index, term }: LogEntry, { kind, request }: Command): ModelResult | null {
    const { model } = this;
    const { nowMs } = this.scheduler;
    if (kind === CommandKind.put) return model.put(api.PutRequest.decode(request));
    if (kind === CommandKind.deleteRange) {
      return model.deleteRange(api.DeleteRangeRequest.decode(request));
    }
    if (kind === CommandKind.txn) return model.txn(api.TxnRequest.decode(request));
    if (kind === CommandKind.compact) {
      return model.compact(api.CompactionRequest.decode(request).revision);
    }
    if (kind === CommandKind.leaseRevoke) {
      return model.leaseRevoke(api.LeaseRevokeRequest.decode(request).ID);
    }
    if (kind === CommandKind.leaseGrant) {
      const { ID, TTL } = api.LeaseGrantRequest.decode(request);
      const lease = {
        grantIndex: index,
        ttlSeconds: Number(TTL),
        renewedMs: nowMs,
        expiredMs: Infinity,
      };
      if (!model.leases.has(ID)) this.#leases.set(ID, lease);
      return model.leaseGrant(ID, BigInt(TTL));
    }
    if (kind !== CommandKind.leaseExpire) return null;
    const expiry = LeaseExpire.decode(request);
    const lease = this.#leases.get(expiry.id);
    if (
      !model.leases.has(expiry.id) ||
      lease?.grantIndex !== expiry.grantIndex ||
      expiry.term !== term
    ) {
      return null;
    }
    lease.expiredMs = nowMs;
    this.#checkLifetime(expiry.id, lease);
    return model.leaseExpire(expiry.id);
  }

  /** Sends a write to a member, and checks its response. */
  async write(
    member: Member,
    kind: keyof typeof RESPONSES,
    request: Buffer,
  ): Promise<KvResult | KvError> {
    const write: Write = { number: this.#writes.size, isRefused: false, answer: null };
    const bytes = Buffer.concat([request, Buffer.from(NUMBER_TAG), Buffer.alloc(4)]);
    bytes.writeUInt32LE(write.number, bytes.length - 4);
    this.#writes.set(bytes.toString('latin1'), write);
    const name = `write #${write.number} (${kind}) at ${member.options.name}`;
    this.scheduler.note(name);
    try {
      const outcome = await outcomeOf((done) => member.propose(CommandKind[kind], bytes, {}, done));
      assertAnswer(
        name,
        RESPONSES[kind],
        outcome,
        write.answer ?? 'no response before it is committed',
      );
      return outcome;
    } catch (error) {
      write.isRefused = error instanceof MemberError && REFUSALS.has(error.code);
      assertInvariant(
        !write.isRefused || !write.answer,
        'exactly once',
        () => `${name} is refused after its commit`,
      );
      throw error;
    }
  }

  /** Reads one range from a member, or several in a transaction, and checks the response. */
  async read(member: Member, ...requests: Input<api.RangeRequest>[]): Promise<KvResult | KvError> {
    const ranges = requests.map((request) =>
      api.RangeRequest.decode(api.RangeRequest.encode(request)),
    );
    const [first] = ranges as [api.RangeRequest];
    const { revision: oldest, compactRevision } = first.serializable ? member.kv() : this.model;
    const name = `a read at ${member.options.name} that began at revision ${oldest}, ${JSON.stringify(requests)},`;
    const success = ranges.map((value) => ({ request: { case: 'requestRange', value } }) as const);
    const outcome = await outcomeOf((done) => {
      if (ranges.length === 1) {
        member.range(first, {}, done);
      } else {
        member.txn(
          { compare: [], success, failure: [] },
          api.TxnRequest.encode({ success }),
          {},
          done,
        );
      }
    });
    if (outcome instanceof KvError) {
      const isCompacted =
        outcome.code === 'KV_COMPACTED' &&
        first.revision > 0 &&
        first.revision < this.model.compactRevision;
      const isFuture = outcome.code === 'KV_FUTURE_REVISION' && first.revision > oldest;
      assertInvariant(
        isCompacted || isFuture,
        'linearizability',
        () => `${name} failed with ${outcome.code}`,
      );
      return outcome;
    }
    const { revision } = outcome;
    const at = first.revision || revision;
    const isRecent =
      oldest <= revision &&
      revision <= this.model.revision &&
      compactRevision <= at &&
      at <= revision;
    assertInvariant(
      isRecent,
      'linearizability',
      () => `${name} was answered at revision ${revision}`,
    );
    if (ranges.length === 1) {
      assertAnswer(name, 'RangeResponse', outcome, { revision, message: this.#rangeAt(at, first) });
    } else {
      const responses = ranges.map((one) => ({
        response_range: { header: { revision }, ...this.#rangeAt(at, one) },
      }));
      assertAnswer(name, 'TxnResponse', outcome, {
        revision,
        message: { succeeded: true, responses },
      });
    }
    return outcome;
  }

  /** The member may be behind the model, so the model answers as if it were not compacted. */
  #rangeAt(revision: number, request: api.RangeRequest): Message {
    const { compactRevision } = this.model;
    this.model.compactRevision = -1;
    const { message } = this.model.range({ ...request, revision }) as Exclude<ModelResult, string>;
    this.model.compactRevision = compactRevision;
    return message;
  }

  /** A member has confirmed a renewal that it received at `receivedMs`. */
  onRenewed(id: bigint, receivedMs: number): void {
    const lease = this.#leases.get(id) as Lease;
    lease.renewedMs = Math.max(lease.renewedMs, receivedMs);
    this.#checkLifetime(id, lease);
  }

  #checkLifetime(id: bigint, { ttlSeconds, renewedMs, expiredMs }: Lease): void {
    const livedMs = expiredMs - renewedMs;
    const isOver = livedMs * this.fastestRate >= ttlSeconds * 1000 - 1e-6;
    assertInvariant(
      isOver,
      'leases',
      () => `lease ${id} of ${ttlSeconds} s expired after ${livedMs} ms`,
    );
  }
}

/** Errors of the state machine are responses that the model knows. All others reject. */
function outcomeOf(call: Parameters<typeof promised<KvResult>>[0]): Promise<KvResult | KvError> {
  return promised(call).catch((error: unknown) => {
    if (error instanceof KvError) return error;
    throw error;
  });
}

function assertAnswer(
  name: string,
  type: string,
  outcome: KvResult | KvError,
  answer: ModelResult,
): void {
  const isRight =
    outcome instanceof KvError
      ? outcome.code === answer
      : typeof answer !== 'string' &&
        outcome.revision === answer.revision &&
        isEncoded(type, answer.message, outcome.body);
  assertInvariant(isRight, 'linearizability', () => {
    const actual =
      outcome instanceof KvError
        ? outcome.code
        : [outcome.revision, root.lookupType(type).decode(outcome.body)];
    return `${name} was answered with ${JSON.stringify(actual)}, expected ${JSON.stringify(answer)}`;
  });
}

/** Whether `bytes` are this message of the model. */
export function isEncoded(typeName: string, message: Message, bytes: Uint8Array): boolean {
  const type = root.lookupType(typeName);
  return Buffer.compare(type.encode(type.fromObject(message)).finish(), bytes) === 0;
}
