// What another user of a Windows machine can do: list the pipes, connect, and take a free name.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { afterEach, test } from 'node:test';
import { memberSocket } from '../../../src/embed/member-socket.js';
import { needs } from '../../support/systems.js';
import { atEnd, cleanUp, folder, start } from './support.js';

afterEach(cleanUp);

const pipeOf = (file: Buffer) => `\\\\.\\pipe\\raftkv-${file.toString('hex', 0, 16)}`;

test(
  'a member reveals nothing to an unauthenticated client that knows its pipe',
  needs('named pipes'),
  async () => {
    const dataDir = folder();
    await start({ dataDir });
    const stranger = connect({ path: pipeOf(readFileSync(memberSocket(dataDir))) });
    atEnd(() => stranger.destroy());
    stranger.write(randomBytes(16));
    assert.equal(
      await Promise.race([once(stranger, 'data'), once(stranger, 'close')]).then(
        () => stranger.bytesRead,
      ),
      0,
    );
  },
);

test(
  'a node ignores an unauthenticated process that has taken the pipe of a dead member',
  needs('named pipes'),
  async () => {
    const dataDir = folder();
    const first = await start({ dataDir });
    const leftOver = readFileSync(memberSocket(dataDir));
    await first.close();
    writeFileSync(memberSocket(dataDir), leftOver);
    let callers = 0;
    const stranger = createServer((socket) => {
      callers++;
      socket.on('error', () => socket.destroy()).pipe(socket);
    }).listen(pipeOf(leftOver));
    atEnd(() => stranger.close());
    await once(stranger, 'listening');

    await (await start({ dataDir })).ready();
    assert.ok(callers > 0);
  },
);
