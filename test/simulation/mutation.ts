import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Member } from '../../src/member/member.js';
import { calm, type Profile } from './profile.js';
import { runSeed } from './run-seed.js';
import type { RunOptions } from './timeline.js';
import { type InvariantName, InvariantViolation } from './violation.js';

/**
 * A known bug, built into the members from outside, so that a check which no longer works is
 * noticed.
 */
export interface Mutation {
  /** Continues "a member that". */
  readonly name: string;
  readonly violates: InvariantName;
  /**
   * Conditions in which at least every third seed shows the bug. So the bug still shows within
   * MAX_SEEDS after any change of the code.
   */
  readonly profile?: Partial<Profile>;
  /** Replaces the simulation of a static cluster. */
  readonly run?: (options: RunOptions) => Promise<void>;
  readonly mutate: (member: Member) => void;
}

const MAX_SEEDS = 30;

export const failingLeaders: Partial<Profile> = {
  raft: { ...calm.raft, electionTimeoutMs: 100, heartbeatIntervalMs: 25, maxAppendBytes: 1 },
  network: { ...calm.network, meanDelayMs: 5, loss: 0.05 },
  faults: { 'crash leader': 1_500, 'isolate leader': 1_500 },
};
export const membership = {
  thinkMs: 50,
  minVoters: 3,
  maxVoters: 5,
  isStrict: false,
  maxStartMs: 10,
  lostDisks: 0,
};

export function testMutations(mutations: readonly Mutation[]): void {
  for (const { name, violates, profile, run, mutate } of mutations) {
    test(`the simulator detects a member that ${name}`, async () => {
      for (let seed = 1; seed <= MAX_SEEDS; seed++) {
        const options = { seed, mutate };
        const result = run?.(options) ?? runSeed({ ...options, profile: { ...calm, ...profile } });
        const error = await result.catch((thrown: unknown) => thrown);
        if (error instanceof InvariantViolation && error.invariant === violates) return;
      }
      assert.fail(`no violation of "${violates}" in ${MAX_SEEDS} seeds`);
    });
  }
}
