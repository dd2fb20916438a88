/* What `status`, `doctor` and `config check` say about backups, and about the return from one. */
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import type { ServerConfig } from '../config/server-config.js';
import { describeRestore, summarizeBackups } from '../lib/backup-summary.js';
import { asError } from '../lib/errors.js';
import { groupBy } from '../lib/group-by.js';
import { furthestView, type MemberView, type Problem, shownName } from './cluster-view.js';

/** How long a store may take for all steps of `tryBackupDir`. */
const PROBE_TIMEOUT_MS = 20_000;
/** The smallest content that passes for a backup: its hash follows a multiple of this. */
const PROBE_BYTES = 512;

export interface BackupFinding extends Problem {
  readonly level: 'ok' | 'warning' | 'error';
}

/** A restore that is in progress, the alarm RESTORED, and the scheduled backups. */
export function backupFindings(views: readonly MemberView[]): BackupFinding[] {
  const restore: BackupFinding = {
    level: 'error',
    found: 'a backup is being restored, and writes are refused',
    advice: 'if its command hangs, run `raftkv snapshot cancel-restore`',
  };
  const isRestoring = views.some(({ restoreId }) => restoreId);
  return [...(isRestoring ? [restore] : []), ...restoreAlarm(views), ...scheduleFindings(views)];
}

function restoreAlarm(views: readonly MemberView[]): BackupFinding[] {
  const restore = furthestView(views)?.automaticRestore;
  if (restore === undefined) return [];
  const advice = 'check the keys and users, then acknowledge it with `raftkv alarm disarm`';
  return [{ level: 'error', found: `alarm RESTORED: ${describeRestore(restore)}`, advice }];
}

/** Empty if no member has `--backup-dir`. */
function scheduleFindings(views: readonly MemberView[]): BackupFinding[] {
  const summary = summarizeBackups(
    views.flatMap(({ member, backups }) =>
      backups ? { ...backups, name: shownName(member) } : [],
    ),
  );
  if (summary === null) return [];
  const { isFailing, text, warnings } = summary;
  const advice = 'see docs/how-to/runbooks.md, "Backups fail"';
  return [
    isFailing ? { level: 'error', found: text, advice } : { level: 'ok', found: text, advice: '' },
    ...warnings.map((found) => ({ level: 'warning', found, advice: '' }) as const),
  ];
}

/** Addresses in discovery that belong to nobody. While a member is down, one may be its own. */
export function discoveryProblems(views: readonly MemberView[]): Problem[] {
  if (views.some(({ status }) => status === null)) return [];
  const reports = views.flatMap(({ member, discoveryGaps = [] }) =>
    discoveryGaps.map((gap) => ({ gap, name: shownName(member) })),
  );
  return [...groupBy(reports, ({ gap }) => gap)].map(([gap, group]) => ({
    found:
      'after a loss of all data, the cluster would not return, because of --join at ' +
      `${group.map(({ name }) => name).join(', ')}: ${gap}`,
    advice: 'see docs/how-to/self-managed.md, "Replace a machine"',
  }));
}

/** Lists `--backup-dir`, and writes, reads and removes a small file there. Never rejects. */
export async function tryBackupDir(config: ServerConfig): Promise<BackupFinding[]> {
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
