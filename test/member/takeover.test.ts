/* Members with temporary directories that stop, and expect another process to start them again. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Host } from '../simulation/cluster.js';
import { Deployment, electionTimeoutMs, TEMPORARY } from './self-managed-cluster.js';

test('takeovers that never happen do not cost the majority', async () => {
  const deployment = await Deployment.start(TEMPORARY);
  const [leader, follower, remaining] = deployment.voters as [Host, Host, Host];
  await deployment.stop([leader, follower], 0, true);
  await deployment.untilVoters([remaining], 2, 0);
  await deployment.sim.put(remaining, 'key', 'value');
});

test('a member keeps its id during a slow takeover, and gets its vote back', async () => {
  const deployment = await Deployment.start(TEMPORARY);
  const { sim, voters, leader } = deployment;
  assert.ok((await deployment.stop([leader], 0, true)) < electionTimeoutMs);
  await sim.pass(3 * electionTimeoutMs);
  await deployment.restart([leader]);
  await deployment.untilVoters(voters, 0, 0);
});
