/* Tries `--backup-dir` for `doctor` and `config check`. */
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import type { ServerConfig } from '../config/server-config.js';
import { asError } from '../lib/errors.js';

/** How long a store may take for all steps of `tryBackupDir`. */
const PROBE_TIMEOUT_MS = 20_000;
/**
 * The smallest content that is accepted as a backup. In a backup, the hash follows a multiple of
 * this many bytes.
 */
const PROBE_BYTES = 512;

interface Outcome {
  readonly level: 'ok' | 'warning' | 'error';
  readonly found: string;
  readonly advice: string;
}

/** Lists `--backup-dir`, and writes, reads and removes a small file there. Never rejects. */
export async function tryBackupDir(config: ServerConfig): Promise<Outcome[]> {
  if (config.backups === null) return [];
  const { directory, retention } = config.backups;
  const { openBackupStore } = await import('../backup/stores/location.js');
  const { withHash } = await import('../backup/format/hash.js');
  const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
  try {
    const store = await openBackupStore(directory, config.backupKeyFile, signal);
    if ((await store.list()) === null) {
      const advice = 'mount or create it: a new cluster waits for it';
      return [{ level: 'warning', found: `--backup-dir ${directory} does not exist`, advice }];
    }
    const name = `raftkv-check-${randomUUID()}`;
    const content = withHash(Readable.from([Buffer.alloc(PROBE_BYTES)]));
    const tryRemove = () => store.remove(name).catch(() => undefined);
    await store.write(name, content, PROBE_BYTES).catch(async (thrown: unknown) => {
      await tryRemove();
      throw thrown;
    });
    // A member that keeps all backups needs no permission to remove one.
    await (retention === 0 ? tryRemove() : store.remove(name));
    return [{ level: 'ok', found: `${directory} can be written and read`, advice: '' }];
  } catch (thrown) {
    const found = `--backup-dir ${directory} cannot be used: ${asError(thrown).message}`;
    const advice = 'if the member has another user or other AWS variables, run this with those';
    return [{ level: 'error', found, advice }];
  }
}
