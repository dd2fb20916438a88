import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { until } from '../../support/until.js';
import { command as runCommand } from './in-process.js';
import { Running } from './processes.js';
import { isBuilt } from './raftkv.js';

/** Listens and never accepts. Once its queue is full, Linux does not answer further attempts. */
const SILENT_LISTENER = `
  const server = require('node:net').createServer();
  server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
    console.log(String(server.address().port));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });`;

const skip =
  (!isBuilt && 'build it first: npm run build') || (process.platform !== 'linux' && 'needs Linux');

test('a command ends although the machine of an endpoint does not answer', { skip }, async (t) => {
  const listener = spawn(process.execPath, ['--eval', SILENT_LISTENER]);
  t.after(() => listener.kill('SIGKILL'));
  const port = Number(String(await once(listener.stdout, 'data')));
  for (let queued = 0; queued < 2; queued++) {
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    // The end of the listener resets the connection.
    socket.on('error', () => socket.destroy());
  }

  const args = ['get', 'key', `--endpoints=127.0.0.1:${port}`, '--dial-timeout=200ms'];
  const command = new Running(args, {});
  t.after(() => command.kill());
  let hasEnded = false;
  void command.ended.then(() => (hasEnded = true));

  await until('the command has ended', () => hasEnded);
  assert.equal(await command.ended, 1);
  assert.match(command.stderr, /no connection within 200 ms/);
});

test('a command does not advise starting a cluster while its member is starting', async (t) => {
  // A member accepts connections at once, and answers when it has caught up.
  const server = createServer((socket) => socket.resume().on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const endpoints = `--endpoints=127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { stderr } = await runCommand(['get', 'key', endpoints, '--dial-timeout=200ms']);
  assert.match(stderr, /may still be starting/);
  assert.doesNotMatch(stderr, /raftkv dev/);
});
