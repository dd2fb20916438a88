// What a process without the secret can do between real members, and how the secret is replaced.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Relay } from '../../support/relay.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { callOnce } from './harness.js';
import { freePort } from './ports.js';
import { type Replica, scenario, type Three } from './replicas.js';

scenario('a capture of the peer ports has no key, value or secret', [], async (replicas, t) => {
  const captures: Buffer[][] = [];
  const startBehindTap = async (replica: Replica): Promise<void> => {
    const port = await freePort();
    const link = new Relay(port, replica.peerPort);
    link.onConnection = ({ caller, callee }) => {
      for (const socket of [caller, callee]) {
        const chunks: Buffer[] = [];
        captures.push(chunks);
        socket.on('data', (bytes: Buffer) => chunks.push(bytes));
      }
    };
    t.after(() => link.close());
    await link.open();
    replicas.start(replica, [
      `--listen-peer-urls=http://127.0.0.1:${port}`,
      `--initial-advertise-peer-urls=${replica.peerUrl}`,
    ]);
    await replica.ready();
  };
  await Promise.all((await replicas.create(3)).map(startBehindTap));
  const [key, word] = ['confidential-key', 'confidential-value'];
  const value = word.repeat(10_000);
  for (const { clientPort } of replicas.all) {
    await callOnce(clientPort, methods.put, { key, value });
  }
  // It receives a snapshot.
  await Promise.all((await replicas.create(1)).map(startBehindTap));

  const captured = Buffer.concat(captures.flat());
  assert.ok(captured.length > 6 * value.length, `only ${captured.length} bytes were captured`);
  const secret = readFileSync(join(replicas.directory, 'secret'), 'utf8').trim();
  assert.deepEqual(
    [key, word, secret, 'HTTP/2.0'].filter((text) => captured.includes(text)),
    [],
  );
});

scenario(
  'a command suggests that its endpoint is a peer port',
  ['--voters=1'],
  async (replicas) => {
    const [member] = (await replicas.create(1)) as [Replica];
    replicas.start(member);
    await member.ready();
    const { stderr } = await raftkv(['get', 'key', `--endpoints=${member.peerUrl}`]);
    assert.match(stderr, /closed the connection; it may be a peer port/);
  },
);

scenario('the secret is replaced in two steps, without a restart', [], async (replicas) => {
  const members = await replicas.create(3);
  const fileOf = ({ name }: Replica) => join(replicas.directory, `secret-of-${name}`);
  const [old, next] = ['o'.repeat(32), 'n'.repeat(32)];
  for (const member of members) {
    writeFileSync(fileOf(member), old, { mode: 0o600 });
    replicas.start(member, [`--peer-secret-file=${fileOf(member)}`]);
  }
  await Promise.all(members.map((member) => member.ready()));
  const increments = await replicas.startIncrements();
  for (const [step, content] of [`${old}\n${next}`, next].entries()) {
    for (const member of members) {
      await increments.during(`step ${step + 1} at ${member.name}`, async () => {
        writeFileSync(fileOf(member), content);
        const reloads = () => member.log.match(/reloaded the peer secret/g)?.length ?? 0;
        await member.until('has read the file', () => reloads() > step);
      });
    }
  }
  await increments.verify();
  assert.match(replicas.log, /its secret was removed/);
  assert.doesNotMatch(replicas.log, /another secret/);

  const [late] = (await replicas.create(1)) as [Replica];
  writeFileSync(fileOf(late), old, { mode: 0o600 });
  replicas.start(late, [`--peer-secret-file=${fileOf(late)}`]);
  await late.logs(/the peer uses another secret/);
  writeFileSync(fileOf(late), next);
  await late.ready();
});

scenario('a removed replica keeps a secret that came from a pipe', [], async (replicas) => {
  const [member] = (await replicas.add(3)) as Three;
  const [piped] = (await replicas.create(1)) as [Replica];
  const pipe = join(replicas.directory, 'pipe');
  execFileSync('mkfifo', [pipe]);
  replicas.start(piped, [`--peer-secret-file=${pipe}`]);
  await writeFile(pipe, readFileSync(join(replicas.directory, 'secret')));
  await piped.ready();
  const { id } = await piped.status();
  await callOnce(member.clientPort, methods.memberRemove, { ID: id });
  await piped.logs(/moved the data aside/);
  await piped.ready();
  assert.notEqual((await piped.status()).id, id);
});
