import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError } from '../../../src/client/errors.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { Running } from '../../unit/cli/processes.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, electionTimeoutMs, MemberProcess, program, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';

let cluster: Cluster;
const fresh: MemberProcess[] = [];
before(async () => {
  cluster = await Cluster.start({ program, members: 3, electionTimeoutMs });
});
after(async () => {
  await Promise.all(fresh.map((member) => member.kill()));
  await cluster.destroy();
});

interface Added {
  readonly environment: Readonly<Record<string, string>>;
}

/** Runs `member replace` and starts the new member with the settings that it prints. */
async function replace(id: string, name: string): Promise<MemberProcess> {
  const [clientPort, peerPort] = [await freePort(), await freePort()];
  const at = `--endpoints=${endpoints().join()}`;
  const url = `http://127.0.0.1:${peerPort}`;
  const running = new Running([
    at,
    'member',
    'replace',
    id,
    name,
    `--peer-urls=${url}`,
    '-w',
    'json',
  ]);
  try {
    const [, line = ''] = await running.said(/^(\{"step":"added",.*\})$/m);
    const { environment } = JSON.parse(line) as Added;
    const member = new MemberProcess(name, clientPort, join(cluster.directory, name), program, [
      ...Object.entries(environment).flatMap(([variable, value]) => [flagOf(variable), value]),
      '--data-dir',
      join(cluster.directory, name),
      '--listen-peer-urls',
      url,
      '--listen-client-urls',
      `http://127.0.0.1:${clientPort}`,
      '--advertise-client-urls',
      `http://127.0.0.1:${clientPort}`,
      '--heartbeat-interval',
      String(electionTimeoutMs / 10),
      '--election-timeout',
      String(electionTimeoutMs),
    ]);
    fresh.push(member);
    member.start();
    await running
      .said(/"step":"done"/)
      .catch((error: unknown) => assert.fail(`${String(error)}\n${member.log}`));
    assert.equal(await running.ended, 0, running.stderr + member.log);
    assert.match(
      running.stdout,
      /\{"step":"done","id":"[0-9a-f]+","verdict":"cluster healthy: 3 of 3 members,/,
    );
    return member;
  } finally {
    await running.kill();
  }
}

/** Converts `RAFTKV_INITIAL_CLUSTER` to `--initial-cluster`. */
function flagOf(variable: string): string {
  return `--${variable.replace('RAFTKV_', '').toLowerCase().replaceAll('_', '-')}`;
}

/** Puts keys until `signal` is aborted. Returns the acknowledged ones. */
async function writeUntil(signal: AbortSignal): Promise<string[]> {
  const acknowledged: string[] = [];
  for (let n = 0; !signal.aborted;) {
    const client = new RemoteClient({
      endpoints: endpoints(),
      dialTimeoutMs: 500,
      commandTimeoutMs: 2_000,
    });
    try {
      while (!signal.aborted) {
        const key = `replaced/${String(n++).padStart(6, '0')}`;
        await client.put(key, key);
        acknowledged.push(key);
        await sleep(20); // leaves CPU time for the members
      }
    } catch (thrown) {
      if (!(thrown instanceof ClientError)) throw thrown;
    } finally {
      client.close();
    }
  }
  return acknowledged;
}

/** The current members, by name. */
const serving = new Map<string, MemberProcess>();
const endpoints = (): string[] =>
  [...serving.values()].map(({ clientPort }) => `127.0.0.1:${clientPort}`);

async function replaceAll(): Promise<void> {
  const list = (await raftkv(['member', 'list', `--endpoints=${endpoints().join()}`])).stdout;
  for (const [index, old] of cluster.members.entries()) {
    // The first one is paused and does not know that it was removed. The others are killed.
    if (index === 0) old.pause();
    else await old.kill();
    serving.delete(old.name);
    const id = new RegExp(`^([0-9a-f]+), started, ${old.name},`, 'm').exec(list)?.[1] ?? '';
    const member = await replace(id, `n${index + 1}`);
    serving.set(member.name, member);
    if (index > 0) continue;
    old.resume();
    await old.ended();
    assert.match(old.log, /MEMBER_REMOVED/);
  }
}

test(
  'replacing every member under load loses no write',
  {
    timeout: TEST_TIMEOUT_MS,
    skip: program === 'etcd' && 'its members are replaced in another test',
  },
  async () => {
    for (const member of cluster.members) serving.set(member.name, member);
    const stop = new AbortController();
    const writing = writeUntil(stop.signal);
    try {
      await replaceAll();
    } finally {
      stop.abort();
    }
    const acknowledged = await writing;
    assert.ok(acknowledged.length > 0);
    const client = new RemoteClient({ endpoints: endpoints() });
    try {
      const { kvs } = await client.get('replaced/', { rangeEnd: 'replaced0', keysOnly: true });
      const kept = new Set(kvs.map(({ key }) => key.toString()));
      assert.deepEqual(
        acknowledged.filter((key) => !kept.has(key)),
        [],
      );
    } finally {
      client.close();
    }
  },
);
