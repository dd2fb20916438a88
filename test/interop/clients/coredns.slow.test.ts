import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { copyOf, missing } from '../../support/programs.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { bootstrap, callOnce, Cluster, program } from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';

const START_TIMEOUT_MS = 600_000; // The first build of CoreDNS downloads and compiles its modules.

const options = { skip: missing('go'), timeout: 900_000 };

test('CoreDNS answers from the cluster while each member is killed once', options, async (t) => {
  const cluster = await Cluster.start({ program, bootstrap, members: 3 });
  t.after(() => cluster.destroy());
  const port = await freePort();
  const dns = spawn('go', ['run', '.', '-conf', 'stdin', '-dns.port', String(port)], {
    cwd: copyOf('coredns'),
    stdio: ['pipe', 'inherit', 'inherit'],
    detached: true, // so that the signal below also ends the program that `go run` starts
  });
  t.after(() => process.kill(-(dns.pid ?? 0)));
  const endpoints = cluster.endpoints.map((endpoint) => `http://${endpoint}`).join(' ');
  dns.stdin.end(
    `example.org {\n  etcd {\n    path /skydns\n    endpoint ${endpoints}\n  }\n  errors\n}\n`,
  );

  const resolver = new Resolver({ timeout: 2_000, tries: 1 });
  resolver.setServers([`127.0.0.1:${port}`]);
  const resolves = async (name: string, address: string, timeoutMs: number): Promise<void> => {
    for (const deadline = performance.now() + timeoutMs; ; await sleep(100)) {
      try {
        assert.deepEqual(await resolver.resolve4(name), [address]);
        return;
      } catch (error) {
        if (performance.now() > deadline) throw error;
      }
    }
  };
  const publish = (member: number, name: string, host: string) =>
    callOnce(cluster.members[member % 3]?.clientPort ?? 0, methods.put, {
      key: `/skydns/org/example/${name}`,
      value: JSON.stringify({ host, port: 80 }),
    });

  await publish(0, 'web', '10.0.0.1');
  await resolves('web.example.org', '10.0.0.1', START_TIMEOUT_MS);
  const [service] = await resolver.resolveSrv('web.example.org');
  assert.equal(service?.port, 80);

  for (const [i, member] of cluster.members.entries()) {
    await member.kill();
    await cluster.ready();
    await publish(i + 1, `new-${i}`, `10.0.1.${i}`);
    await resolves(`new-${i}.example.org`, `10.0.1.${i}`, 60_000);
    member.start();
    await cluster.ready();
  }
});
