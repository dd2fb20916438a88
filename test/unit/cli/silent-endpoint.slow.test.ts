import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { until } from '../../support/until.js';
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
