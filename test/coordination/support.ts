import assert from 'node:assert/strict';
import { ClusterClient } from '../../src/client/cluster-client.js';
import {
  type Coordinator,
  type CoordinatorOptions,
  createCoordinator,
} from '../../src/coordination/coordinator.js';
import { ManualClock } from '../manual-clock.js';
import { FakeChannel, FakeCluster } from './fake-cluster.js';

/**
 * Several coordinators with their own clients, one cluster in memory, and a clock that the test
 * advances.
 */
export interface World {
  readonly clock: ManualClock;
  readonly cluster: FakeCluster;
  readonly join: (options?: CoordinatorOptions) => {
    readonly coordinator: Coordinator;
    readonly channel: FakeChannel;
    readonly client: ClusterClient;
  };
}

export function world(): World {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  clock.onStep = () => cluster.expire();
  let next = 0;
  let pid = 0;
  const random = { below: (bound: number) => ++next % bound };
  return {
    clock,
    cluster,
    join(options) {
      const channel = new FakeChannel(cluster, clock);
      const client = new ClusterClient([channel], { clock, random });
      const process = { host: 'fake', pid: ++pid, unixMs: () => clock.now() };
      return {
        channel,
        client,
        coordinator: createCoordinator({
          client,
          clock,
          random,
          process,
          ownsClient: true,
          ...options,
        }),
      };
    },
  };
}

/** The current state of a promise. Handles its rejection. */
export interface Watched<T> {
  value?: T;
  error?: unknown;
  readonly isPending: boolean;
}

export function watched<T>(promise: Promise<T>): Watched<T> {
  let isPending = true;
  const seen: Watched<T> = {
    get isPending() {
      return isPending;
    },
  };
  promise.then(
    (value) => {
      isPending = false;
      seen.value = value;
    },
    (error: unknown) => {
      isPending = false;
      seen.error = error;
    },
  );
  return seen;
}

export function codeOf(error: unknown): string {
  assert.ok(error instanceof Error, `${String(error)} is no error`);
  return (error as { readonly code?: string }).code ?? error.message;
}
