import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { missing, run } from '../../support/programs.js';
import { cleanUp, folder } from './support.js';

after(cleanUp);

test(
  'a member survives an application that uses up its file descriptors, and loses no write',
  { skip: missing('prlimit') },
  async () => {
    const script = join(dirname(process.argv[1] ?? ''), 'descriptors-child.js');
    await run('prlimit', ['--nofile=512:512', process.execPath, script, folder()]);
  },
);
