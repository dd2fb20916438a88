import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FramesTarget } from './frames.js';
import { PeersTarget } from './peers.js';
import { startRequestsTarget } from './requests.js';
import { runSeeds } from './targets.js';

/* A short run. `node scripts/tool.js test/fuzz` takes longer. */

test('the gRPC server survives random frames, serves other clients, and releases everything', async () => {
  const target = new FramesTarget();
  await runSeeds('frames', target, 1, 100);
  const codes = [...target.errorCodes];
  assert.ok(codes.length >= 4, `the frames cause only these errors: ${codes.join()}`);
});

test('a member survives random requests for all methods, serves other clients, and ends every call', async () => {
  const target = await startRequestsTarget();
  await runSeeds('requests', target, 1, 20);
});

test('a member survives random messages and frames of a peer, and serves other members', async () => {
  const target = new PeersTarget();
  await runSeeds('peers', target, 1, 30);
  assert.equal(
    target.replies.size,
    8,
    `only these requests got replies: ${[...target.replies].join()}`,
  );
});
