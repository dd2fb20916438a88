import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import type { TestContext } from 'node:test';

/** Collects the inodes of the files that are synced without blocking the event loop. */
export function recordSyncs(t: TestContext): number[] {
  const synced: number[] = [];
  const { mock } = t.mock.method(fs, 'fsync', (descriptor: number, done: fs.NoParamCallback) => {
    synced.push(fs.fstatSync(descriptor).ino);
    done(null);
  });
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  return synced;
}
