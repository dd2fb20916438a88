import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { HandshakeQueue } from '../../../src/tls/listeners.js';

test('connections that have closed take no turn from those that wait', async () => {
  const queue = new HandshakeQueue();
  const begun: number[] = [];
  const sockets = Array.from({ length: 100 }, (_, index) => {
    const socket = new PassThrough();
    socket.write(Buffer.from([0x16, 3, 1, 0, 1, 0]));
    queue.add(socket as unknown as Socket, () => begun.push(index));
    return socket;
  });
  for (const socket of sockets.slice(0, 98)) socket.destroy();
  await turn();
  assert.deepEqual(begun, [98]);
  await turn();
  assert.deepEqual(begun, [98, 99]);
});
