import { DESCRIBE_TIMEOUT_MS } from '../../../src/lifecycle/survey.js';
import {
  type AdmitArgs,
  Replica as ReplicaMessage,
} from '../../../src/rpc/generated/raftkv.join.js';
import { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';
import type { Machine } from '../../../src/testing/simulation/scheduler.js';
import { ADMIT_TIMEOUT_MS } from '../../../src/transport/join.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** There are so few addresses that replicas often get the former address of another one. */
const URLS = Array.from({ length: 16 }, (_, number) => `http://10.0.0.${number + 1}:2380`);
const STAGING_URLS = URLS.map((url) => url.replace('10.0.0.', '10.0.1.'));

export const PORT_CLOSED = 'refused';

/** The time in which discovery has an address. */
interface Listing {
  readonly url: string;
  readonly environment: string;
  readonly fromMs: number;
  untilMs: number;
}

/** The addresses of the replicas, their discovery, and the calls of proto/join.proto. */
export class Addresses {
  faults;
  readonly #random;
  readonly #owners = new Map<string, Replica>();
  readonly #listings: Listing[] = [];

  constructor(private readonly world: World) {
    this.faults = world.profile.discovery;
    this.#random = world.random.fork('addresses');
  }

  at(url: string): Replica | undefined {
    return this.#owners.get(url);
  }

  /** Gives a replica its address, or another one, and shows it to discovery. */
  assign(replica: Replica, addressChange = this.world.profile.addressChange): void {
    if (replica.url === '' || this.#random.chance(addressChange)) {
      this.release(replica);
      // A clone at the listed address of its original could not be distinguished from that
      // original.
      const urls = replica.environment === 'production' ? URLS : STAGING_URLS;
      replica.url = this.#random.pick(urls.filter((url) => !this.#owners.has(url)));
      this.#owners.set(replica.url, replica);
    }
    this.unlist(replica);
    this.#listings.push({
      url: replica.url,
      environment: replica.environment,
      fromMs: this.world.scheduler.nowMs,
      untilMs: Infinity,
    });
  }

  unlist({ url }: Replica): void {
    const listing = this.#listings.findLast((candidate) => candidate.url === url);
    if (listing) listing.untilMs = Math.min(listing.untilMs, this.world.scheduler.nowMs);
  }

  release(replica: Replica): void {
    this.unlist(replica);
    this.#owners.delete(replica.url);
  }

  async discover(replica: Replica): Promise<string[]> {
    const { scheduler, clusters } = this.world;
    await new Promise<void>((resolve) =>
      scheduler.afterOn(replica, replica.boot, this.#random.exponential(3), 'dns', resolve),
    );
    const urls = this.#lookUp(replica).filter((url) => !replica.hiddenUrls.has(url));
    clusters.onDiscovered(replica, urls);
    return urls;
  }

  async describe(from: Machine, url: string, timeoutMs = DESCRIBE_TIMEOUT_MS) {
    const answer = async ({ handler }: Replica) => ReplicaMessage.encode(handler!.describe());
    return ReplicaMessage.decode(await this.call(from, url, timeoutMs, answer));
  }

  async admit(from: Machine, url: string, args: AdmitArgs): Promise<ClusterDescription> {
    const answer = async ({ handler }: Replica) =>
      ClusterDescription.encode(await handler!.admit(args));
    return ClusterDescription.decode(await this.call(from, url, ADMIT_TIMEOUT_MS, answer));
  }

  #lookUp({ environment }: Replica): string[] {
    const { maxAgeMs, omission, failure } = this.faults;
    const random = this.#random;
    if (random.chance(failure)) throw new Error('SERVFAIL');
    const atMs = this.world.scheduler.nowMs - random.real(0, maxAgeMs);
    return this.#listings
      .filter((listing) => listing.environment === environment)
      .filter(({ fromMs, untilMs }) => fromMs <= atMs && atMs < untilMs && !random.chance(omission))
      .map(({ url }) => url);
  }

  /** A call on a connection of its own. An address without a machine is silent. */
  call<T>(
    from: Machine,
    url: string,
    timeoutMs: number,
    answer: (to: Replica) => Promise<T>,
  ): Promise<T> {
    const { scheduler, links } = this.world;
    const { boot } = from;
    return new Promise((resolve, reject) => {
      const timeout = scheduler.afterOn(from, boot, timeoutMs, 'join timeout', () =>
        reject(new Error('timed out')),
      );
      const to = this.at(url);
      if (to === undefined) return;
      const reply = (end: () => void): void => {
        const [delayMs] = links.fate(to.index, from.index, scheduler.nowMs);
        if (delayMs === undefined) return;
        scheduler.afterOn(from, boot, delayMs, 'join reply', () => {
          scheduler.cancel(timeout);
          end();
        });
      };
      const receive = (): void => {
        const response = to.handler ? answer(to) : Promise.reject(new Error(PORT_CLOSED));
        response.then(
          (value) => reply(() => resolve(value)),
          (error: Error) => reply(() => reject(error)),
        );
      };
      const [delayMs] = links.fate(from.index, to.index, scheduler.nowMs);
      if (delayMs === undefined) return;
      if (to.status === 'down') reply(() => reject(new Error(PORT_CLOSED)));
      else scheduler.arriveAt(to, delayMs, 'join call', receive);
    });
  }
}
