import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as etcd from '../../src/etcd.js';
import type { Service } from './history.js';

// The built library, in the format in which plant.cjs can change it.
const require = createRequire(import.meta.url);
const { ElectionService, LockService } = require('../../dist/commonjs/etcd.js') as typeof etcd;

const RENEWAL_MS = 500;
const VALID_FRACTION = 0.9;
const CALL = { timeoutMs: 30_000, waitForReady: true };

/** What a service has granted. */
export interface Grant {
  readonly key: string;
  /** 0 if the key did not exist at the revision of the response. */
  readonly token: number;
  readonly signal: { readonly aborted: boolean };
  release(): Promise<unknown>;
}

/**
 * A client of the Lock and Election services. Like a session of Go's `concurrency` package, it uses
 * one lease for all its calls. The caller must close it after a call has failed.
 */
export class Session {
  #validUntil = 0;
  #isClosed = false;
  /** The key that it owns, as long as the latest read has shown it. */
  #owned: { readonly key: string; readonly token: number } | undefined;

  private constructor(
    private readonly client: etcd.Client,
    private readonly lease: bigint,
  ) {}

  static async open(client: etcd.Client, ttlMs: number): Promise<Session> {
    const sentAt = performance.now();
    const { ID, TTL } = await client.leaseGrant(ttlMs / 1000, 0n, CALL);
    const session = new Session(client, ID);
    session.#onRenewed(sentAt, TTL);
    void session.#keepAlive();
    return session;
  }

  /** Waits even if the lease is lost meanwhile, because the service must then refuse the call. */
  async acquire(service: Service, name: string): Promise<Grant> {
    const { key, token, release } = await (service === 'Lock'
      ? this.#lock(name)
      : this.#campaign(name));
    const owned = { key, token };
    this.#owned = owned;
    const isLost = () => this.#owned !== owned || performance.now() > this.#validUntil;
    const signal = {
      get aborted() {
        return isLost();
      },
    };
    return { key, token, signal, release };
  }

  /** If the revocation fails, the lease expires. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.client.leaseRevoke(this.lease).catch(() => undefined);
  }

  async #lock(name: string) {
    const { client, lease } = this;
    const response = await client.call(LockService.Lock, { name, lease }, CALL);
    const key = response.key.toString();
    const { kvs } = await client.get(key, { revision: response.header.revision }, CALL);
    const release = () => client.call(LockService.Unlock, { key }, CALL);
    return { key, token: kvs[0]?.createRevision ?? 0, release };
  }

  async #campaign(name: string) {
    const { client, lease } = this;
    const { leader } = await client.call(ElectionService.Campaign, { name, lease }, CALL);
    const release = () => client.call(ElectionService.Resign, { leader }, CALL);
    return { key: leader!.key, token: leader!.rev, release };
  }

  #onRenewed(sentAt: number, ttlSeconds: number): void {
    this.#validUntil = sentAt + ttlSeconds * 1000 * VALID_FRACTION;
  }

  async #keepAlive(): Promise<void> {
    while (!this.#isClosed) {
      await this.#renew().catch(() => undefined);
      await sleep(RENEWAL_MS);
    }
  }

  /** The services do not report a deleted key to its owner, so this also reads the key. */
  async #renew(): Promise<void> {
    const sentAt = performance.now();
    const owned = this.#owned;
    const { TTL } = await this.client.leaseKeepAlive(this.lease);
    if (owned) {
      const { kvs } = await this.client.get(owned.key);
      if (this.#owned === owned && kvs[0]?.createRevision !== owned.token) this.#owned = undefined;
    }
    this.#onRenewed(sentAt, TTL);
  }
}
