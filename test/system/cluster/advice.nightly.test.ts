// What logs and commands tell an operator about members that restart or wait.
import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { SmallDisk } from './small-disk.js';

const options = { timeout: TEST_TIMEOUT_MS };
const PEER_WARNING = /"warn".*(peer is unreachable|ECONNREFUSED)/;

for (const bootstrap of ['join', 'static'] as const) {
  test(`${bootstrap}: peers warn of a crash, but not of a graceful restart`, options, async (t) => {
    const cluster = await Cluster.start({ program: 'raftkv', members: 3, bootstrap });
    t.after(() => cluster.destroy());
    const [observer, ...others] = cluster.members as [MemberProcess, ...MemberProcess[]];
    const connects = (count: number) =>
      observer.until('connects', () => observer.log.split('peer is reachable').length > count);
    await connects(2);
    for (const [index, member] of others.entries()) {
      await member.terminate();
      member.start();
      await cluster.memberReady(member);
      await connects(3 + index);
    }
    assert.doesNotMatch(
      observer.log.replace(/^[^]*?(?=^.*peer is unreachable)/m, ''),
      PEER_WARNING,
    );

    await others[0]?.kill();
    await observer.logs(/"warn".*peer is unreachable/);
  });

  test(
    `${bootstrap}: commands and /readyz say that a member waits for space`,
    options,
    async (t) => {
      const cluster = await Cluster.prepare({ program: 'raftkv', members: 3, bootstrap });
      const [member, other] = cluster.members as [MemberProcess, MemberProcess];
      const disk = SmallDisk.mount(member.dataDir);
      t.after(async () => {
        await member.kill();
        disk?.unmount();
        await cluster.destroy();
      });
      if (disk === null) return t.skip('file systems may not be mounted here');
      for (const peer of cluster.members) peer.start();
      for (const peer of cluster.members) await peer.logs(/ready to serve client requests/);
      await member.terminate();
      const aside = join(member.dataDir, 'set-aside');
      mkdirSync(join(aside, 'kv-0'), { recursive: true });
      writeFileSync(join(aside, 'kv-0', 'table'), Buffer.alloc(280 * 2 ** 20));
      member.start();
      await member.logs(/waiting for space/);

      const reason = /waiting.*disk.*is full.*set-aside holds 280 MiB/;
      assert.match((await member.probe('/readyz')).text, reason);
      const run = (line: string, { endpoint }: MemberProcess) =>
        raftkv([...line.split(' '), `--endpoints=${endpoint}`]);
      const { stdout } = await run('status', other);
      assert.match(stdout, reason);
      assert.doesNotMatch(stdout, /restart it/);
      for (const line of ['get key', 'repair', 'watch key', 'endpoint health', 'status']) {
        const { code, stdout, stderr } = await run(line, member);
        assert.match(stdout + stderr, reason, line);
        assert.doesNotMatch(stdout + stderr, /gRPC/, line);
        assert.equal(code, line === 'status' ? 5 : 1, line);
      }

      // A repair would discard the data of the waiting member, which only needs space.
      await cluster.members[2]?.kill();
      await other.logs(/cannot reach a majority/);
      const plan = await raftkv(['repair', `--endpoints=${other.endpoint},${member.endpoint}`]);
      assert.match(plan.stdout, /These voters do not answer/);
      assert.match(plan.stdout, reason);

      rmSync(aside, { recursive: true });
      await cluster.memberReady(member);
    },
  );
}
