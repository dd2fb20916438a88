import assert from 'node:assert/strict';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { PART_BYTES, restoreCluster } from '../../../src/client/restore.js';
import type { CoordinatorOptions } from '../../../src/coordination/context.js';
import { createCoordinator } from '../../../src/coordination/coordinator.js';
import type { LeaderTerm, LeadOptions, Namespace } from '../../../src/coordination/index.js';
import { leaseMask } from '../../../src/lib/lease-names.js';
import type { Logger } from '../../../src/lib/logger.js';
import { MaintenanceService } from '../../../src/rpc/generated/etcdserverpb.js';
import type { TestCluster } from '../../../src/testing/index.js';
import { ManualClock } from '../../support/manual-clock.js';
import { FaultyChannel } from './faulty-channel.js';
import { InstantMember } from './instant-member.js';

export interface JoinOptions extends CoordinatorOptions {
  readonly host?: string;
  /** How far the wall clock of this process is ahead. */
  readonly skewMs?: number;
}

/** A logger that keeps its lines. */
export class Log implements Logger {
  readonly lines: { message: string; err?: Error; [field: string]: unknown }[] = [];

  debug() {}
  info() {}
  warn = (fields: object, message: string) => void this.lines.push({ message, ...fields });
  error = this.warn;
  fatal = this.warn;
  child = () => this;

  with(message: string): Log['lines'] {
    return this.lines.filter((line) => line.message === message);
  }
}

/** A schedule. */
export function every(intervalMs: number): (after: Date) => Date {
  return (after) => new Date((Math.floor(after.getTime() / intervalMs) + 1) * intervalMs);
}

/** Takes a backup. Returns a function that restores it into the running cluster. */
export async function backUp(cluster: TestCluster): Promise<() => Promise<unknown>> {
  const client = cluster.client(cluster.leader());
  const blobs: Buffer[] = [];
  await cluster.run(
    client.receive(MaintenanceService.Snapshot, {}, ({ blob }) => blobs.push(blob)),
  );
  const bytes = Buffer.concat(blobs);
  const restore = () =>
    restoreCluster(cluster.client(), {
      id: leaseMask(Math.ceil(cluster.now)),
      backup: 'a test',
      sizeBytes: bytes.length,
      read: async (offset) => bytes.subarray(offset, offset + PART_BYTES),
      save: async () => {},
      onFinishing() {},
      clock: cluster.clock,
      signal: new AbortController().signal,
    });
  return () => cluster.run(restore());
}

/** Campaigns, runs `work` for one term, and resigns. Rejects with the first error. */
export async function leadOnce(
  coordinator: Namespace,
  name: string,
  work: (term: LeaderTerm) => unknown,
  options?: LeadOptions,
): Promise<void> {
  let close = async () => {};
  await new Promise((resolve, onError) => {
    const lead = async (term: LeaderTerm) => resolve(await work(term));
    const candidate = coordinator.lead(name, lead, { ...options, onError });
    close = () => candidate.close();
  }).finally(() => close());
}

/** Work that hangs. */
export function never(): Promise<never> {
  return new Promise(() => undefined);
}

/**
 * Several coordinators with their own clients and one logger, a cluster of one member, and a clock
 * that the test advances.
 */
export async function world() {
  const clock = new ManualClock();
  const cluster = new InstantMember(clock);
  await cluster.start();
  let next = 0;
  let pid = 0;
  const random = { below: (bound: number) => ++next % bound };
  const log = new Log();
  return {
    clock,
    cluster,
    log,
    join: ({ host = 'fake', skewMs = 0, ...options }: JoinOptions = {}) => {
      const channel = new FaultyChannel(cluster.connect(), clock);
      const client = new ClusterClient([channel], { clock, random });
      const process = {
        host,
        pid: ++pid,
        skewMs,
        unixMs: (): number => clock.now() + process.skewMs,
      };
      return {
        process,
        channel,
        client,
        coordinator: createCoordinator({
          client,
          clock,
          random,
          process,
          ownsClient: true,
          logger: log,
          ...options,
        }),
      };
    },
  };
}

/** The current state of a promise. Handles its rejection. */
export function watched<T>(promise: Promise<T>) {
  const seen: { value?: T; error?: unknown; isPending: boolean } = { isPending: true };
  promise.then(
    (value) => Object.assign(seen, { value, isPending: false }),
    (error: unknown) => Object.assign(seen, { error, isPending: false }),
  );
  return seen;
}

export function codeOf(error: unknown): string {
  assert.ok(error instanceof Error, `${String(error)} is no error`);
  return (error as { readonly code?: string }).code ?? error.message;
}
