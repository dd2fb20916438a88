import { AlarmAction, AlarmType } from '../../src/kv/alarms.js';
import { type Command, CommandKind, decodeCommand } from '../../src/kv/commands.js';
import { KvError } from '../../src/kv/errors.js';
import type { KvResult } from '../../src/kv/results.js';
import { hasPut } from '../../src/kv/txn.js';
import { RaftkvError } from '../../src/lib/errors.js';
import { joined } from '../../src/lib/parts.js';
import { promised } from '../../src/member/api.js';
import type { Member } from '../../src/member/member.js';
import type { LogEntry } from '../../src/raft/messages.js';
import * as api from '../../src/rpc/generated/etcdserverpb.js';
import { Alarm, LeaseExpire } from '../../src/rpc/generated/raftkv.commands.js';
import type { Scheduler } from '../../src/testing/simulation/scheduler.js';
import { root } from '../support/wire/etcd-messages.js';
import { type Message, type ModelResult, ReferenceModel } from '../unit/kv/reference-model.js';
import { rangeOf, txnOf } from '../unit/kv/support.js';
import { assertInvariant, InvariantViolation } from './violation.js';

const RESPONSES = {
  put: 'PutResponse',
  deleteRange: 'DeleteRangeResponse',
  txn: 'TxnResponse',
  compact: 'CompactionResponse',
};

/**
 * With these errors a member promises that the request has no effect and never will
 * (src/member/errors.ts). A member whose disk is full returns KV_NO_SPACE without a proposal.
 */
const REFUSALS = new Set([
  'MEMBER_LEADER_CHANGED',
  'MEMBER_NO_LEADER',
  'MEMBER_TOO_MANY_REQUESTS',
  'KV_NO_SPACE',
]);

/** Field 1000, of 32 bits. Members ignore it, and it makes each write recognizable in the log. */
const NUMBER_TAG = [0xc5, 0x3e];

interface Write {
  readonly name: string;
  isRefused: boolean;
  /** Null until it is committed. */
  answer: ModelResult | null;
}

/** All times are simulated. */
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
  /** The members that have the alarm NOSPACE. */
  readonly #withoutSpace = new Set<bigint>();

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
      const isWanted = write.answer === null && !write.isRefused;
      assertInvariant(
        isWanted,
        'exactly once',
        `${write.name} is committed twice or after its refusal`,
      );
      write.answer = answer;
    }
  }

  #execute({ index, term }: LogEntry, { kind, request }: Command): ModelResult | null {
    const { model } = this;
    const { nowMs } = this.scheduler;
    if (this.#withoutSpace.size > 0 && needsSpace(kind, request)) return 'KV_NO_SPACE';
    switch (kind) {
      case CommandKind.put:
        return model.put(api.PutRequest.decode(request));
      case CommandKind.deleteRange:
        return model.deleteRange(api.DeleteRangeRequest.decode(request));
      case CommandKind.txn:
        return model.txn(api.TxnRequest.decode(request));
      case CommandKind.compact:
        return model.compact(api.CompactionRequest.decode(request).revision);
      case CommandKind.leaseRevoke:
        return model.leaseRevoke(api.LeaseRevokeRequest.decode(request).ID);
      case CommandKind.leaseGrant: {
        const { ID, TTL } = api.LeaseGrantRequest.decode(request);
        const lease = { grantIndex: index, ttlSeconds: TTL, renewedMs: nowMs, expiredMs: Infinity };
        if (!model.leases.has(ID)) this.#leases.set(ID, lease);
        return model.leaseGrant(ID, BigInt(TTL));
      }
      case CommandKind.leaseExpire: {
        const { id, ...expiry } = LeaseExpire.decode(request);
        const lease = model.leases.has(id) ? this.#leases.get(id) : undefined;
        if (lease?.grantIndex !== expiry.grantIndex || expiry.term !== term) return null;
        lease.expiredMs = nowMs;
        this.#checkLifetime(id, lease);
        return model.leaseRevoke(id);
      }
      case CommandKind.alarm: {
        const { action, memberId, type } = Alarm.decode(request);
        if (type !== AlarmType.noSpace) return null;
        if (action === AlarmAction.activate) this.#withoutSpace.add(memberId);
        if (action === AlarmAction.deactivate) this.#withoutSpace.delete(memberId);
        return null;
      }
      default:
        return null;
    }
  }

  /** Sends a write to a member, and checks its response. Rejects if the write is refused. */
  async write(member: Member, kind: keyof typeof RESPONSES, request: Buffer) {
    const number = this.#writes.size;
    const name = `write #${number} (${kind}) at ${member.options.name}`;
    const write: Write = { name, isRefused: false, answer: null };
    const bytes = Buffer.concat([request, Buffer.from(NUMBER_TAG), Buffer.alloc(4)]);
    bytes.writeUInt32LE(number, bytes.length - 4);
    this.#writes.set(bytes.toString('latin1'), write);
    this.scheduler.note(name);
    try {
      const outcome = await outcomeOf((done) => member.propose(CommandKind[kind], bytes, {}, done));
      assertAnswer(name, RESPONSES[kind], outcome, write.answer ?? 'no response before its commit');
      return outcome;
    } catch (error) {
      write.isRefused = error instanceof RaftkvError && REFUSALS.has(error.code);
      const hasEffect = write.answer !== null && write.answer !== 'KV_NO_SPACE';
      assertInvariant(
        !(write.isRefused && hasEffect),
        'exactly once',
        `${name} is refused after its commit`,
      );
      throw error;
    }
  }

  /** Writes one key. */
  put(member: Member, request: Partial<api.PutRequest>) {
    return this.write(member, 'put', api.PutRequest.encode(request));
  }

  /** Reads one range from a member, or several in a transaction, and checks the response. */
  async read(member: Member, ...requests: Partial<api.RangeRequest>[]) {
    const ranges = requests.map(rangeOf);
    const first = ranges[0]!;
    const { revision: oldest, compactRevision } = first.serializable ? member.kv() : this.model;
    const name = `a read at ${member.options.name} that began at revision ${oldest}, ${JSON.stringify(requests)},`;
    const txn = txnOf({
      success: ranges.map((value) => ({ request: { case: 'requestRange', value } })),
    });
    const outcome = await outcomeOf((done) =>
      ranges.length === 1
        ? member.range(first, {}, done)
        : member.txn(txn, api.TxnRequest.encode(txn), {}, done),
    );
    if (outcome instanceof KvError) {
      const { code } = outcome;
      const isCompacted = first.revision > 0 && first.revision < this.model.compactRevision;
      const isFuture = code === 'KV_FUTURE_REVISION' && first.revision > oldest;
      const isRight = (code === 'KV_COMPACTED' && isCompacted) || isFuture;
      assertInvariant(isRight, 'linearizability', `${name} failed with ${code}`);
      return outcome;
    }
    const { revision } = outcome;
    const at = first.revision || revision;
    const isRecent =
      oldest <= revision &&
      revision <= this.model.revision &&
      compactRevision <= at &&
      at <= revision;
    assertInvariant(isRecent, 'linearizability', `${name} was answered at revision ${revision}`);
    // The member may be behind the model.
    const past = this.model.copyAt(revision);
    if (ranges.length === 1) assertAnswer(name, 'RangeResponse', outcome, past.range(first));
    else assertAnswer(name, 'TxnResponse', outcome, past.txn(txn));
    return outcome;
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
    assertInvariant(isOver, 'leases', `lease ${id} of ${ttlSeconds} s expired after ${livedMs} ms`);
  }
}

/** Whether the alarm NOSPACE refuses the command. */
function needsSpace(kind: CommandKind, request: Buffer): boolean {
  if (kind === CommandKind.txn) return hasPut(api.TxnRequest.decode(request));
  return kind === CommandKind.put || kind === CommandKind.leaseGrant;
}

/** Errors of the state machine are responses that the model knows. Refusals and others reject. */
function outcomeOf(call: Parameters<typeof promised<KvResult>>[0]) {
  return promised(call).catch((error: unknown) => {
    if (error instanceof KvError && !REFUSALS.has(error.code)) return error;
    throw error;
  });
}

function assertAnswer(
  name: string,
  type: string,
  outcome: KvResult | KvError,
  answer: ModelResult,
) {
  const isError = outcome instanceof KvError;
  const isRight = isError
    ? outcome.code === answer
    : typeof answer !== 'string' &&
      outcome.revision === answer.revision &&
      isEncoded(type, answer.message, joined(outcome.body));
  if (isRight) return;
  const actual = isError
    ? outcome.code
    : [outcome.revision, root.lookupType(type).decode(joined(outcome.body))];
  const text = `was answered with ${JSON.stringify(actual)}, expected ${JSON.stringify(answer)}`;
  throw new InvariantViolation('linearizability', `${name} ${text}`);
}

/** Whether `bytes` are this message of the model. */
export function isEncoded(typeName: string, message: Message, bytes: Uint8Array): boolean {
  const type = root.lookupType(typeName);
  return Buffer.compare(type.encode(type.fromObject(message)).finish(), bytes) === 0;
}
