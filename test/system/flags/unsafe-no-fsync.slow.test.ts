import assert from 'node:assert/strict';
import { test } from 'node:test';
import { daemons, logLines, options, raftkv } from './daemon.js';

const { place, serving } = daemons();

test(
  '--unsafe-no-fsync logs a warning, and data survive the end of the process',
  options,
  async () => {
    const lone = await place('hasty');
    const endpoints = `--endpoints=${lone.endpoint}`;
    const hasty = await serving(lone, ['--unsafe-no-fsync']);
    assert.ok(
      logLines(hasty.stderr, 'suspicious configuration').some(({ detail }) =>
        /^--unsafe-no-fsync: a crash of the machine loses/.test(String(detail)),
      ),
    );
    assert.equal((await raftkv([endpoints, 'put', 'k', 'v'])).stdout, 'OK\n');
    const metrics = await (await fetch(`${lone.endpoint}/metrics`)).text();
    assert.match(metrics, /^etcd_disk_wal_fsync_duration_seconds_count 0$/m);
    hasty.signal('SIGKILL');
    await hasty.ended;

    // The machine did not crash, so all data are there.
    const careful = await serving(lone);
    assert.equal((await raftkv([endpoints, 'get', 'k', '--print-value-only'])).stdout, 'v\n');
    careful.signal('SIGTERM');
    await careful.ended;
  },
);
