import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../support/until.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';

const hasTools =
  spawnSync('python3', ['-c', 'import ctypes; ctypes.CDLL("libsystemd.so.0")']).status === 0;
const options = { skip: !hasTools && 'needs Python and libsystemd' };

/**
 * Prints a datagram and the process that sent it: by default systemd accepts only the main process
 * of a unit.
 */
const RECEIVER = `
import socket, struct, sys
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
s.bind(sys.argv[1])
text, [(_, _, sender)], _, _ = s.recvmsg(100, 100)
print(text.decode(), struct.unpack('3i', sender)[0])`;

test(
  'a member sends READY=1 to $NOTIFY_SOCKET when its cluster serves, and runs without it',
  options,
  async (t) => {
    const cluster = await Cluster.prepare({ program: 'raftkv', members: 2 });
    t.after(() => cluster.destroy());
    const [member, other] = cluster.members as [MemberProcess, MemberProcess];
    const path = join(cluster.directory, 'notify');
    let received = '';
    const receiver = spawn('python3', ['-c', RECEIVER, path]);
    t.after(() => receiver.kill());
    receiver.stdout.on('data', (data) => (received += String(data)));
    await until('the socket exists', () => existsSync(path));

    member.start([], ['env', `NOTIFY_SOCKET=${path}`]);
    await member.logs(/campaigning/);
    assert.equal(received, '');
    other.start([], ['env', `NOTIFY_SOCKET=${path}-missing`]);
    await member.until('notifies systemd', () => received.length > 0);
    await other.logs(/failed to notify systemd/);
    await cluster.memberReady(other);
    assert.equal(received, `READY=1 ${member.pid}\n`);
  },
);

const WITHOUT_KOFFI = `
const { dlopen } = process;
process.dlopen = (module, path) => dlopen(module, path.replace(/koffi.node$/, 'missing.node'));`;

test('a member that cannot load what it needs to notify systemd does not start', async (t) => {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  const preload = join(cluster.directory, 'preload.cjs');
  writeFileSync(preload, WITHOUT_KOFFI);
  member.start([], ['env', 'NOTIFY_SOCKET=@notify', `NODE_OPTIONS=--require ${preload}`]);
  await member.logs(/notify systemd/);
  assert.doesNotMatch(member.log, /starting member/);
  assert.equal(await member.ended(), 2);
});
