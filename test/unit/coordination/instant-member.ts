import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { LinkChannel } from '../../../src/embed/link-channel.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Member } from '../../../src/member/member.js';
import { KVService } from '../../../src/rpc/generated/etcdserverpb.js';
import { MemoryLink } from '../../../src/testing/memory-link.js';
import { SeededRandom } from '../../../src/testing/simulation/random.js';
import { ManualClock } from '../../support/manual-clock.js';
import { memberOptions, peers, restoreBackup } from '../member/support.js';
import { InstantDisk } from '../storage/instant-disk.js';

class InstantClock extends ManualClock {
  override defer(task: () => void): void {
    queueMicrotask(task);
  }
}

/**
 * A member on the simulator's disk, whose requests take no time. Its timers fire only when a
 * lease has expired, so that hours pass quickly.
 */
export class InstantMember {
  readonly #clock = new InstantClock();
  readonly #random = new SeededRandom(1n);
  readonly #link = new MemoryLink(this.#clock);
  readonly client = new ClusterClient([this.connect()], {
    clock: this.#clock,
    random: this.#random,
  });
  #member!: Member;
  #backup: InstantDisk | undefined;

  constructor(clock: ManualClock) {
    let lastStepMs = clock.now();
    clock.onStep = () => {
      this.#clock.jump(clock.now() - lastStepMs);
      lastStepMs = clock.now();
      const hasExpired = [...this.leases.all()].some(
        (lease) => lease.expiresAt <= this.#clock.now(),
      );
      if (hasExpired) this.#clock.tick(0);
    };
  }

  async start(disk = new InstantDisk(this.#random)): Promise<void> {
    // The renewal of a lease that has a checkpoint would wait for a timer.
    const options = { ...memberOptions([1n]), tuning: { checkpointScanMs: Infinity } };
    const shared = { clock: this.#clock, random: this.#random };
    const ports = { ...shared, disk, transport: peers(), logger: silentLogger };
    const member = await Member.start(options, { ...ports, onFailure: assert.ifError });
    this.#link.connectTo(member, shared);
    this.#member = member;
    while (!member.isPublished) await this.#clock.run(100);
  }

  /** Replaces the member with one that starts from its backup. */
  async restore(t: TestContext, bumpRevision: number): Promise<void> {
    await this.backUp(t, bumpRevision);
    await this.rollBack();
  }

  async backUp(t: TestContext, bumpRevision = 0): Promise<void> {
    this.#backup = new InstantDisk(this.#random);
    await restoreBackup(t, this.#member, this.#backup, bumpRevision);
  }

  /** Replaces the member with one that starts from the result of `backUp`. */
  rollBack(): Promise<void> {
    this.#link.disconnect();
    return this.start(this.#backup);
  }

  /** Replaces the member with an empty one that has the same IDs. */
  createAnew(): Promise<void> {
    this.#link.disconnect();
    return this.start();
  }

  connect(): LinkChannel {
    return new LinkChannel(this.#link, { endpoint: 'm1', clock: this.#clock });
  }

  get leases() {
    return Member.inspect(this.#member).context.kv().leases;
  }

  async keys(): Promise<string[]> {
    const { kvs } = await this.client.get('\0', { rangeEnd: '\0' });
    return kvs.map(({ key }) => key.toString());
  }

  async valueOf(key: string): Promise<string | undefined> {
    return (await this.client.get(key)).kvs[0]?.value.toString();
  }

  async compact(): Promise<void> {
    const { revision } = (await this.client.get('k')).header;
    await this.client.call(KVService.Compact, { revision });
    this.#clock.tick(0);
  }
}
