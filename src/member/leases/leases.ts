import { CommandKind } from '../../kv/commands.js';
import { MAX_LEASE_TTL_SECONDS } from '../../kv/execute.js';
import { bytesOf, type KeyString } from '../../kv/key.js';
import type { KvResult } from '../../kv/results.js';
import { EMPTY_BODY, encodeInSteps } from '../../kv/wire/responses.js';
import {
  LeaseGrantRequest,
  LeaseRevokeRequest,
  LeaseStatus,
} from '../../rpc/generated/etcdserverpb.js';
import type { LeaseTimeRequest, LeaseTimesRequest } from '../../rpc/generated/raftkv.raft.js';
import type { WireWriter } from '../../rpc/wire.js';
import {
  type CallContext,
  type Done,
  type LeaseGranted,
  type LeaseId,
  type LeaseRenewed,
  type LeaseTimeToLive,
  promised,
} from '../api.js';
import { MemberError } from '../errors.js';
import type { Member } from '../member.js';
import type { Queries } from '../requests/reads.js';
import { EXPIRING, Lessor } from './lessor.js';

/** How often a member looks for expired leases, and repeats requests without a response, in ms. */
const LEASE_POLL_MS = 100;

/** Maximum number of pending lease requests of a member. */
export const MAX_WAITING_LEASE_REQUESTS = 50_000;

/** A request for the leader, which measures the time of leases. */
interface Pending {
  readonly request: LeaseTimeRequest;
  /** Clock reading (ms). */
  readonly deadline: number;
  readonly done: Done<number>;
}

/** Handles the lease requests of clients of this member. */
export class Leases {
  readonly #lessor: Lessor;
  readonly #pending = new Set<Pending>();
  /** Those that must be sent, at the end of this turn of the event loop or in the next step(). */
  #unsent: Pending[] = [];
  #isSendScheduled = false;

  constructor(
    private readonly member: Member,
    private readonly queries: Pick<Queries, 'inSteps'>,
  ) {
    this.#lessor = new Lessor(member);
    member.applier.kv.leases.onGranted = (lease) => this.#lessor.start(lease);
  }

  get counts(): Readonly<Lessor['counts']> {
    return this.#lessor.counts;
  }

  async grant(ttlSeconds: number, id: LeaseId, call: CallContext = {}): Promise<LeaseGranted> {
    const minimum = minLeaseTtlSeconds(this.member.electionTimeoutMs);
    // The state machine rejects a TTL that is too large, because it must check for alarms first.
    const requested = Math.min(ttlSeconds, MAX_LEASE_TTL_SECONDS + 1);
    const granted = {
      ttlSeconds: Math.max(minimum, requested),
      id: id === 0n ? this.#randomId() : id,
    };
    const request = LeaseGrantRequest.encode({ TTL: granted.ttlSeconds, ID: granted.id });
    const { revision } = await this.#propose(CommandKind.leaseGrant, request, call);
    return { ...granted, revision };
  }

  revoke(id: LeaseId, call: CallContext = {}): Promise<KvResult> {
    return this.#propose(CommandKind.leaseRevoke, LeaseRevokeRequest.encode({ ID: id }), call);
  }

  async keepAlive(id: LeaseId, call: CallContext = {}): Promise<LeaseRenewed> {
    const { kv } = this.member.applier;
    const permissions = kv.permissionsOf(call.caller ?? null);
    permissions?.checkUser();
    permissions?.checkWriteLease(id);
    const { revision } = kv;
    return { ttlSeconds: await this.#askLeader({ id, isRenewal: true }, call), revision };
  }

  async timeToLive(
    id: LeaseId,
    withKeys: boolean,
    call: CallContext = {},
  ): Promise<LeaseTimeToLive> {
    const ttlSeconds = await this.#askLeader({ id, isRenewal: false }, call);
    await this.member.linearizableRead(); // this member may lag behind the leader
    let grantedTtlSeconds = 0;
    const { revision, body: keys } = await this.queries.inSteps(call, function* (kv, budget) {
      while (withKeys && kv.isAttaching) yield;
      const permissions = kv.permissionsOf(call.caller ?? null);
      permissions?.checkUser();
      if (withKeys) permissions?.checkReadLease(id);
      const lease = ttlSeconds < 0 ? undefined : kv.leases.find(id);
      grantedTtlSeconds = lease?.ttlSeconds ?? 0;
      const { revision } = kv;
      const body =
        lease && withKeys ? yield* encodeInSteps([...lease.keys], writeKey, budget) : EMPTY_BODY;
      return { revision, body };
    });
    return {
      ttlSeconds: grantedTtlSeconds === 0 ? -1 : ttlSeconds,
      grantedTtlSeconds,
      keys,
      revision,
    };
  }

  /** Requires read permission for the keys of all leases, as in etcd. */
  list(call: CallContext = {}): Promise<KvResult> {
    return this.queries.inSteps(call, function* (kv, budget) {
      const permissions = kv.permissionsOf(call.caller ?? null);
      permissions?.checkUser();
      const { revision } = kv;
      const write = (writer: WireWriter, { id }: { readonly id: LeaseId }): void => {
        permissions?.checkReadLease(id);
        writer.content(2, LeaseStatus.encode({ ID: id }));
      };
      return { revision, body: yield* encodeInSteps([...kv.leases.all()], write, budget) };
    });
  }

  /** Answers a request that a peer has forwarded to this member as leader. */
  answer({ leases }: LeaseTimesRequest): Promise<number[] | undefined> {
    return this.#lessor.answer(leases);
  }

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { member } = this;
    while (!member.isStopped) {
      await member.clock.sleep(LEASE_POLL_MS);
      if (member.isStopped) return;
      this.#lessor.step();
      const now = member.clock.now();
      for (const pending of this.#pending) {
        if (pending.deadline <= now) this.#end(pending, this.#timeout());
      }
      this.#send();
    }
  }

  failAll(): void {
    for (const pending of this.#pending) this.#end(pending, stopped());
  }

  #propose(kind: CommandKind, request: Uint8Array, call: CallContext): Promise<KvResult> {
    return promised((done) => this.member.propose(kind, request, call, done));
  }

  /**
   * Resolves with the response of the leader: see LeaseTimesResponse. All requests of one turn of
   * the event loop share a message. They are idempotent, so those without a response are repeated
   * until the deadline.
   */
  #askLeader(request: LeaseTimeRequest, { remainingMs = Infinity }: CallContext): Promise<number> {
    const { clock, isStopped, timeoutMs } = this.member;
    if (isStopped) throw stopped();
    if (this.#pending.size >= MAX_WAITING_LEASE_REQUESTS) {
      throw new MemberError(
        'MEMBER_TOO_MANY_REQUESTS',
        `${this.#pending.size} lease requests are already pending`,
      );
    }
    return promised((done) => {
      const pending = { request, deadline: clock.now() + Math.min(timeoutMs, remainingMs), done };
      this.#pending.add(pending);
      this.#unsent.push(pending);
      if (this.#isSendScheduled) return;
      this.#isSendScheduled = true;
      clock.defer(() => {
        this.#isSendScheduled = false;
        this.#send();
      });
    });
  }

  #send(): void {
    const { node, isLeader } = this.member;
    // Without a leader, encoding all requests ten times per second would delay the election.
    if (this.#unsent.length === 0 || node.raft.leaderId === null) return;
    const batch = this.#unsent.filter((pending) => this.#pending.has(pending));
    this.#unsent = [];
    const leases = batch.map(({ request }) => request);
    node.raft.spawn(async () => {
      const answer = isLeader ? await this.#lessor.answer(leases) : await this.#forward(leases);
      for (const [place, pending] of batch.entries()) {
        const ttlSeconds = answer?.[place];
        if (ttlSeconds === undefined || ttlSeconds === EXPIRING) this.#unsent.push(pending);
        else this.#end(pending, null, ttlSeconds);
      }
    });
  }

  async #forward(leases: LeaseTimeRequest[]): Promise<readonly number[] | undefined> {
    const response = await this.member.node.forwardRequest({
      case: 'leaseTimes',
      value: { leases },
    });
    return response?.case === 'leaseTimes' ? response.value.ttlSeconds : undefined;
  }

  #end(pending: Pending, error: MemberError | null, ttlSeconds?: number): void {
    if (this.#pending.delete(pending)) pending.done(error, ttlSeconds);
  }

  #timeout(): MemberError {
    if (this.member.node.raft.leaderId === null) {
      return new MemberError('MEMBER_NO_LEADER', 'the cluster has no leader');
    }
    return new MemberError('MEMBER_TIMEOUT', 'the leader did not respond in time');
  }

  /** A positive random number, as in etcd. */
  #randomId(): LeaseId {
    const { random } = this.member;
    return (BigInt(random.below(2 ** 31)) << 32n) | BigInt(random.below(2 ** 32 - 1) + 1);
  }
}

/**
 * The minimum TTL: 1.5 election timeouts, rounded up, as in etcd. A lease outlives the time without
 * a leader.
 */
export function minLeaseTtlSeconds(electionTimeoutMs: number): number {
  return Math.ceil((1.5 * electionTimeoutMs) / 1000);
}

/** The field `keys` of LeaseTimeToLiveResponse. */
function writeKey(writer: WireWriter, key: KeyString): void {
  writer.content(5, bytesOf(key));
}

function stopped(): MemberError {
  return new MemberError('MEMBER_STOPPED', 'the member has stopped');
}
