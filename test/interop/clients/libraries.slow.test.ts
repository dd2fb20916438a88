import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { copyOf, missing } from '../../support/programs.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { bootstrap, callOnce, Cluster, program } from '../../system/cluster/harness.js';

/*
 * One program for each client library, in the folder of its language. It puts, reads, compares,
 * locks and so on. Then it watches `events/` and keeps a lease while each member is killed once. It
 * must receive all events in order.
 */

const python = (script: string) =>
  `python3 -m venv .venv && .venv/bin/pip install -qr requirements.txt && exec .venv/bin/python ${script}`;

/** The reason to skip the Lua client, or false. test/README.md says how to install it. */
function missingForLua(): string | false {
  const fails = (code: string) =>
    spawnSync('sh', ['run.sh', code], { cwd: copyOf('lua') }).status !== 0;
  return (
    (fails('return') && 'not installed: OpenResty, or nginx with its Lua module') ||
    (fails('require "resty.etcd"') && 'not installed: lua-resty-etcd or one of its dependencies')
  );
}

const libraries = [
  { name: 'Go: clientv3 3.7.5', folder: 'go', skip: missing('go'), command: 'go run .' },
  {
    name: 'Go: clientv3 3.5.36',
    folder: 'go',
    skip: missing('go'),
    command: 'go run -modfile=go-3.5.mod .',
  },
  {
    name: 'Python: aetcd 1.0.0',
    folder: 'python',
    skip: missing('python3'),
    command: python('aetcd_client.py'),
  },
  {
    name: 'Python: etcd3gw 2.8.0',
    folder: 'python',
    skip: missing('python3'),
    command: python('etcd3gw_client.py'),
  },
  {
    name: 'Lua: lua-resty-etcd',
    folder: 'lua',
    skip: missingForLua(),
    command: `exec sh run.sh 'loadfile("client.lua")()'`,
  },
];

for (const { name, folder, skip, command } of libraries) {
  test(name, { skip, timeout: 900_000 }, async (t) => {
    const cluster = await Cluster.start({ program, bootstrap, members: 3 });
    t.after(() => cluster.destroy());
    const client = spawn('sh', ['-c', command], {
      cwd: copyOf(folder),
      env: { ...process.env, ENDPOINTS: cluster.endpoints.join(',') },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true, // so that the signal below ends all its processes
    });
    t.after(() => client.exitCode ?? process.kill(-(client.pid ?? 0)));
    let output = '';
    const isWatching = new Promise<void>((resolve) => {
      for (const stream of [client.stdout, client.stderr]) {
        stream.on('data', (chunk: Buffer) => {
          output += chunk.toString();
          if (output.includes('watching\n')) resolve();
        });
      }
    });
    const ended = once(client, 'close');
    await Promise.race([isWatching, ended]);

    let events = 0;
    const putEvent = (port: number) => callOnce(port, methods.put, { key: `events/${++events}` });
    for (const [i, member] of cluster.members.entries()) {
      if (client.exitCode !== null) break;
      const port = cluster.members[(i + 1) % 3]?.clientPort ?? 0;
      await putEvent(port);
      await member.kill();
      await cluster.ready();
      await putEvent(port);
      member.start();
      await cluster.ready();
      await putEvent(port);
    }
    await ended;
    assert.equal(client.exitCode, 0, output);
  });
}
