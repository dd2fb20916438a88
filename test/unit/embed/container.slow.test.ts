import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { NodeOptions } from '../../../src/index.js';
import { shell, succeeds } from '../../support/programs.js';
import { enterSandbox } from '../../system/names/sandbox.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { atEnd, cleanUp, folder, start, useNewTmpdir } from './support.js';

const skip = enterSandbox();
after(cleanUp);

test('warns of a dataDir in the file system of a container', { skip }, async (t) => {
  const disk = folder();
  await shell(`ip link set lo up; mount -t tmpfs none ${disk}`);
  atEnd(() => shell(`umount --lazy ${disk}`));
  const mount = `cd ${disk} && mkdir image layer work root &&
    mount -t overlay none -o lowerdir=image,upperdir=layer,workdir=work root`;
  if (!succeeds(mount)) return t.skip('this system does not allow overlay mounts');
  await shell('mkdir root/volume; mount -t tmpfs none root/volume', { cwd: disk });
  const warns = async (path: string, options?: NodeOptions) => {
    const lines: LogLine[] = [];
    const dataDir = join(disk, 'root', path);
    await (await start({ ...options, dataDir, logger: recordingLogger(lines) })).close();
    return lines.some(({ message }) => message.includes('will be lost with the container'));
  };
  const cluster = { discover: '127.0.0.1:2380', voters: 1 };
  assert.equal(await warns('replica', { cluster }), true);
  assert.equal(await warns('volume/replica', { cluster }), false);
  assert.equal(await warns('leaving', { cluster, server: { 'leave-on-stop': true } }), false);
  assert.equal(await warns('in-tmpdir'), false);
  useNewTmpdir();
  assert.equal(await warns('outside-tmpdir'), true);
});
