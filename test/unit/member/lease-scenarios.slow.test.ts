import assert from 'node:assert/strict';
import { suite, test } from 'node:test';
import { CommandKind } from '../../../src/kv/commands.js';
import { joined } from '../../../src/lib/parts.js';
import { type LeaseGranted, promised } from '../../../src/member/api.js';
import { Member } from '../../../src/member/member.js';
import {
  LeaseLeasesResponse,
  LeaseTimeToLiveResponse,
  PutRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { LeaseExpire } from '../../../src/rpc/generated/raftkv.commands.js';
import type { Host } from '../../simulation/cluster.js';
import { Simulation } from '../../simulation/simulation.js';

/** Real members on virtual time. */
class World {
  private constructor(readonly sim: Simulation) {}

  static async start(
    seed: number,
    raft: Partial<Simulation['profile']['raft']> = {},
  ): Promise<World> {
    const { profile } = Simulation.scripted({ seed });
    const sim = Simulation.scripted({ seed, profile: { raft: { ...profile.raft, ...raft } } });
    const world = new World(sim);
    await sim.electAny();
    return world;
  }

  get leader(): Host {
    const { leader } = this.sim.cluster;
    assert.ok(leader);
    return leader;
  }

  get followers(): Host[] {
    return this.sim.cluster.running.filter((machine) => machine !== this.leader);
  }

  get follower(): Host {
    return this.followers[0] as Host;
  }

  member(machine: Host): Member {
    return this.sim.member(machine);
  }

  /** Starts something and lets time pass until it is done. */
  async do<T>(operation: Promise<T>, limitMs = 60_000): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => void (isSettled = true);
    operation.then(onSettled, onSettled);
    await this.sim.until('the outcome', () => isSettled, limitMs);
    return operation;
  }

  grant(machine: Host, ttlSeconds: number, id = 0n): Promise<LeaseGranted> {
    return this.do(this.member(machine).leases.grant(ttlSeconds, id));
  }

  async put(machine: Host, key: string, lease: bigint): Promise<void> {
    const request = PutRequest.encode({ key, value: Buffer.from('v'), lease });
    await this.do(
      promised((done) => this.member(machine).propose(CommandKind.put, request, {}, done)),
    );
  }

  /** The TTL in the response to a renewal. */
  async keepAlive(machine: Host, id: bigint): Promise<number> {
    const renewed = await this.do(this.member(machine).leases.keepAlive(id));
    return renewed.ttlSeconds;
  }

  async timeToLive(machine: Host, id: bigint, withKeys = false) {
    const lease = await this.do(this.member(machine).leases.timeToLive(id, withKeys));
    return { ...lease, keys: LeaseTimeToLiveResponse.decode(joined(lease.keys)).keys };
  }

  async remaining(id: bigint): Promise<number> {
    return (await this.timeToLive(this.leader, id)).ttlSeconds;
  }

  /** Whether the lease exists, on each running member. */
  known(id: bigint): boolean[] {
    return this.sim.cluster.running.map(
      (machine) => Member.inspect(this.member(machine)).applier.kv.leases.find(id) !== undefined,
    );
  }

  isGone(id: bigint): boolean {
    return this.known(id).every((isKnown) => !isKnown);
  }

  get nowMs(): number {
    return this.sim.scheduler.nowMs;
  }

  async crashLeader(): Promise<void> {
    const { leader } = this;
    this.sim.cluster.crash(leader, 'power');
    await this.sim.until('another leader', () => {
      const next = this.sim.cluster.leader;
      return next !== null && next !== leader && this.member(next).consensus.hasCommittedInTerm();
    });
    this.sim.cluster.boot(leader);
    await this.sim.pass(2_000);
  }
}

suite('leases of a cluster', () => {
  test('ends a lease on all members when its TTL is over, and at most slightly later', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = await World.start(seed);
      const askedAt = world.nowMs;
      const { id, ttlSeconds } = await world.grant(world.follower, 5);
      const grantedAt = world.nowMs;
      await world.put(world.follower, 'k', id);
      await world.sim.until(
        'its beginning on every member',
        () => !world.known(id).includes(false),
      );
      await world.sim.until('its end on some member', () => world.known(id).includes(false));
      assert.ok(world.nowMs >= askedAt + 1000 * ttlSeconds, 'never early');
      await world.sim.until('its end', () => world.isGone(id));
      assert.ok(
        world.nowMs <= grantedAt + 1000 * ttlSeconds + 500,
        `${world.nowMs - grantedAt} ms`,
      );
      await world.sim.settle();
    }
  });

  test('does not extend a lease that is granted at the very beginning of a term', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = await World.start(seed, { electionTimeoutMs: 1_000 });
      const { id, ttlSeconds } = await world.grant(world.leader, 2);
      await world.sim.until('its end', () => world.isGone(id), 1000 * ttlSeconds + 500);
    }
  });

  test('does not renew an expired lease that is not removed yet', async () => {
    const world = await World.start(1);
    const { id } = await world.grant(world.leader, 5);
    await world.sim.pass(4_000);
    const { applier, environment } = Member.inspect(world.member(world.leader));
    applier.kv.leases.find(id)!.expiresAt = environment.clock.now();
    assert.equal(await world.keepAlive(world.leader, id), 0);
  });

  test('every member grants, renews, returns and lists the same leases', async () => {
    const world = await World.start(1);
    const { id } = await world.grant(world.follower, 5);
    for (const [position, machine] of world.sim.members.entries()) {
      await world.put(machine, `k${position}`, id);
      await world.sim.pass(3_000);
      assert.equal(await world.keepAlive(machine, id), 5);
      const lease = await world.timeToLive(machine, id, true);
      assert.deepEqual([lease.ttlSeconds, lease.grantedTtlSeconds], [4, 5]);
      assert.equal(lease.keys.length, position + 1);
      assert.deepEqual(lease.revision, world.member(machine).revision);
      assert.deepEqual((await world.timeToLive(machine, id)).keys, []);
    }
    for (const machine of world.sim.members) {
      assert.equal(await world.keepAlive(machine, 77n), 0);
      assert.deepEqual(await world.timeToLive(machine, 77n, true), {
        ttlSeconds: -1,
        grantedTtlSeconds: 0,
        keys: [],
        revision: world.member(machine).revision,
      });
    }
  });

  test('raises a TTL to 1.5 election timeouts, and limits it as etcd does', async () => {
    const world = await World.start(1, { electionTimeoutMs: 1000, heartbeatIntervalMs: 100 });
    for (const asked of [-5, 0, 1, 2]) {
      assert.equal((await world.grant(world.leader, asked)).ttlSeconds, 2);
    }
    assert.equal((await world.grant(world.leader, 3)).ttlSeconds, 3);
    const { ttlSeconds, id } = await world.grant(world.leader, 9_000_000_000, -(2n ** 63n));
    assert.deepEqual([ttlSeconds, id], [9_000_000_000, -(2n ** 63n)]);
    await assert.rejects(world.grant(world.leader, 9_000_000_001), {
      code: 'KV_LEASE_TTL_TOO_LARGE',
    });
    await assert.rejects(world.grant(world.leader, 5, id), { code: 'KV_LEASE_EXISTS' });
  });

  test('a new leader restores the full TTL of each lease', async () => {
    const world = await World.start(2);
    const { id } = await world.grant(world.leader, 10);
    await world.sim.pass(8_000);
    await world.crashLeader();
    const remaining = await world.remaining(id);
    assert.ok(remaining >= 7 && remaining <= 9, `${remaining} s remain`);
    await world.sim.until('its end', () => world.isGone(id), 11_000);
  });

  test('a lease of 70 seconds ends although a leader crashes every 15 seconds', async () => {
    const world = await World.start(1, { snapshotCount: 2, snapshotCatchupEntries: 0 });
    const askedAt = world.nowMs;
    const { id } = await world.grant(world.follower, 70);
    while (!world.isGone(id)) {
      assert.ok(world.nowMs - askedAt < 150_000, 'the lease does not end');
      await world.sim.pass(13_000);
      await world.crashLeader();
    }
    assert.ok(world.nowMs - askedAt >= 70_000, 'never early');
    await world.sim.settle();
  });

  test('an expiry proposed in an earlier term has no effect', async () => {
    const world = await World.start(3);
    const { id } = await world.grant(world.leader, 60);
    const { term } = world.member(world.leader);
    const grantIndex =
      Member.inspect(world.member(world.leader)).applier.kv.leases.find(id)?.grantIndex ?? 0;
    const former = world.leader;
    await world.crashLeader();
    assert.notEqual(world.leader, former);
    for (const machine of world.sim.members) {
      const request = LeaseExpire.encode({ term, id, grantIndex });
      await world.do(
        promised((done) =>
          world.member(machine).propose(CommandKind.leaseExpire, request, {}, done),
        ),
      );
    }
    assert.deepEqual(world.known(id), [true, true, true]);
  });

  test('a leader that was paused does not end leases that the next leader has renewed', async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const world = await World.start(seed);
      const stalled = world.leader;
      const { id } = await world.grant(stalled, 5);
      await world.sim.pass(4_500 + 20 * seed);
      stalled.pause();
      const successor = await world.sim.electAny({ except: stalled });
      for (let renewals = 0; renewals < 3; renewals++) {
        await world.sim.pass(2_000);
        assert.equal(await world.keepAlive(successor, id), 5);
      }
      world.sim.scheduler.resume(stalled);
      await world.sim.pass(3_000);
      assert.deepEqual(world.known(id), [true, true, true]);
      await world.sim.until('its end', () => world.isGone(id), 6_000);
      await world.sim.settle();
    }
  });

  test('a leader without a majority neither renews a lease nor rejects the renewal', async () => {
    const world = await World.start(4);
    const cutOff = world.leader;
    const { id } = await world.grant(cutOff, 30);
    await world.sim.settle();
    world.sim.isolate(cutOff);
    const renewal = world.keepAlive(cutOff, id);
    await assert.rejects(renewal, { code: 'MEMBER_NO_LEADER' });
    const unknown = world.keepAlive(cutOff, 99n);
    world.sim.heal();
    assert.equal(await unknown, 0);
    assert.equal(await world.keepAlive(cutOff, id), 30);
  });

  test('clients renew leases while the leader is slow to apply a command', async () => {
    const world = await World.start(1);
    const { id } = await world.grant(world.follower, 5);
    await world.sim.settle();
    const { leader, follower } = world;
    const { applier } = Member.inspect(world.member(leader));
    const apply = applier.apply.bind(applier);
    let finish = (): void => undefined;
    const isFinished = new Promise<void>((resolve) => (finish = resolve));
    applier.apply = async (...args) => {
      await isFinished;
      return apply(...args);
    };
    await world.put(follower, 'k', 0n);
    for (const machine of [leader, follower]) assert.equal(await world.keepAlive(machine, id), 5);
    // A lease that is unknown may be granted by the entries that are still to be applied.
    const granted = world.member(follower).leases.grant(5, 77n);
    await world.do(granted);
    // A follower has answered the revocation, so the leader must not renew the lease.
    await world.do(world.member(follower).leases.revoke(id));
    const renewals = Promise.all(
      [77n, id].map((leaseId) => world.member(follower).leases.keepAlive(leaseId)),
    );
    await world.sim.pass(1_000);
    finish();
    const ttls = (await world.do(renewals)).map(({ ttlSeconds }) => ttlSeconds);
    assert.deepEqual(ttls, [5, 0]);
  });

  test('a renewal pending at a leader that steps down is answered by the next leader', async () => {
    const world = await World.start(5);
    const cutOff = world.leader;
    const { id } = await world.grant(cutOff, 30);
    await world.sim.settle();
    world.sim.isolate(cutOff);
    let answered: number | null = null;
    void world
      .member(cutOff)
      .leases.keepAlive(id)
      .then(({ ttlSeconds }) => (answered = ttlSeconds));
    await world.sim.electAny({ except: cutOff });
    assert.equal(answered, null);
    world.sim.heal();
    await world.sim.until('the answer', () => answered !== null);
    assert.equal(answered, 30);
  });

  test('a snapshot contains leases with their keys', async () => {
    const world = await World.start(8, { snapshotCount: 5, snapshotCatchupEntries: 0 });
    const behind = world.follower;
    world.sim.cluster.crash(behind, 'power');
    const { id } = await world.grant(world.leader, 20);
    for (let count = 0; count < 20; count++) await world.put(world.leader, `k${count % 4}`, id);
    await world.sim.pass(2_000);
    world.sim.cluster.boot(behind);
    await world.sim.settle();
    assert.deepEqual(world.known(id), [true, true, true]);
    assert.equal((await world.timeToLive(behind, id, true)).keys.length, 4);
    assert.equal(await world.keepAlive(behind, id), 20);
    await world.do(
      world.member(world.leader).membership.transferLeadership(world.member(behind).memberId),
    );
    await world.sim.until(
      'the member that was behind to lead',
      () => world.sim.cluster.leader === behind,
    );
    await world.sim.pass(500);
    const remaining = await world.remaining(id);
    assert.ok(remaining >= 18, `${remaining} s remain`);
    await world.sim.until('its end', () => world.isGone(id), 22_000);
    assert.equal(Member.inspect(world.member(behind)).applier.kv.leases.size, 0);
  });

  test('ends at most 1,000 leases per second', async () => {
    const world = await World.start(9);
    const member = world.member(world.leader);
    let granted = 0;
    for (let count = 1n; count <= 2500n; count++) {
      void member.leases.grant(3, count).then(() => granted++);
    }
    await world.sim.until('all grants', () => granted === 2500);
    const before = world.nowMs;
    await world.sim.until(
      'the first end',
      () => Member.inspect(member).applier.kv.leases.size < 2500,
    );
    const firstEnd = world.nowMs;
    assert.ok(firstEnd - before >= 2_500);
    await world.sim.until(
      'the last end',
      () => Member.inspect(member).applier.kv.leases.size === 0,
    );
    const tookMs = world.nowMs - firstEnd;
    assert.ok(tookMs >= 2_000 && tookMs <= 4_000, `${tookMs} ms`);
  });

  test('lease requests time out with an error while the cluster has no leader', async () => {
    const world = await World.start(10);
    const alone = world.follower;
    for (const machine of world.sim.members) {
      if (machine !== alone) world.sim.cluster.crash(machine, 'kill');
    }
    const begunAt = world.nowMs;
    await assert.rejects(world.do(world.member(alone).leases.timeToLive(1n, false)), {
      code: 'MEMBER_NO_LEADER',
    });
    const waitedMs = world.nowMs - begunAt;
    assert.ok(waitedMs >= 5_600 && waitedMs <= 6_000, `${waitedMs} ms`);
    await assert.rejects(world.do(world.member(alone).leases.keepAlive(1n, { remainingMs: 500 })), {
      code: 'MEMBER_NO_LEADER',
    });
    assert.ok(world.nowMs - begunAt - waitedMs <= 1_000);
  });

  test('a follower runs no lease timers', async () => {
    const world = await World.start(11);
    const former = world.leader;
    const { id } = await world.grant(former, 5);
    world.sim.isolate(former);
    await world.sim.electAny({ except: former });
    await world.sim.pass(10_000);
    // The other members have ended the lease. The former leader is cut off, so it does not know
    // that, and does nothing by itself.
    assert.deepEqual(
      LeaseLeasesResponse.decode(joined((await world.member(former).leases.list()).body)).leases,
      [{ ID: id }],
    );
    world.sim.heal();
    await world.sim.settle();
    assert.ok(world.isGone(id));
  });

  test('a lease request times out when the known leader does not respond', async () => {
    const world = await World.start(12);
    const alone = world.follower;
    world.sim.isolate(alone);
    await assert.rejects(world.do(world.member(alone).leases.keepAlive(1n, { remainingMs: 50 })), {
      code: 'MEMBER_TIMEOUT',
    });
  });

  test('sends all lease requests of one turn to the leader in one message', async () => {
    const world = await World.start(13);
    const { id } = await world.grant(world.follower, 30);
    const member = world.member(world.follower);
    let messages = 0;
    const { node } = Member.inspect(member);
    const original = node.forwardRequest.bind(node);
    node.forwardRequest = (request) => {
      messages++;
      return original(request);
    };
    let answered = 0;
    for (let count = 0; count < 500; count++) {
      void member.leases.keepAlive(id).then(() => answered++);
    }
    await world.sim.until('all answers', () => answered === 500);
    assert.equal(messages, 1);
  });

  test('ignores a forwarded request of a newer version', async () => {
    const world = await World.start(15);
    const answers: unknown[] = [];
    void Member.inspect(world.member(world.follower))
      .node.forwardRequest(undefined)
      .then((answer) => answers.push(answer));
    await world.sim.until('the answer', () => answers.length > 0);
    assert.deepEqual(answers, [undefined]);
    assert.equal(world.sim.cluster.running.length, 3);
    assert.equal(await world.keepAlive(world.follower, 1n), 0);
  });
});
