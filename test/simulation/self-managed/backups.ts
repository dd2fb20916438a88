import { FIRST_ENTRY } from '../../../src/backup/format/conversion.js';
import type { EtcdBackup } from '../../../src/backup/format/reader.js';
import { buildOffer, NOTHING } from '../../../src/backup/restore/listing.js';
import { type ClusterMember, restoreMember } from '../../../src/backup/restore/new-member.js';
import type { Restorer } from '../../../src/backup/restore/offers.js';
import { emptyStateAt } from '../../../src/kv/load.js';
import type { Disk } from '../../../src/storage/disk.js';
import type { TestRandom } from '../../support/random.js';

/** A backup without keys. */
export interface Backup {
  readonly revision: number;
  readonly isDamaged: boolean;
}

/** What the folder of one replica holds, the newest first. */
export function drawBackups(random: TestRandom): Backup[] {
  const intact = { revision: random.between(2, 5), isDamaged: false };
  const damaged = { revision: intact.revision + random.between(1, 3), isDamaged: true };
  return random.pick([[], [intact], [intact], [damaged, intact]]);
}

/** The backups of one process. A model of src/backup/restore/source.ts. */
export class SimRestorer implements Restorer {
  offer = buildOffer({ ...NOTHING, problem: 'not read yet', isUnknown: true });

  constructor(
    private backups: readonly Backup[],
    private readonly disk: Disk,
    /** Reading a folder or a file takes time. */
    private readonly read: () => Promise<void>,
    /** Called before the data are written. Returns the revision at which the cluster begins. */
    private readonly onRestore: (cluster: ClusterMember, backup: Backup) => number,
  ) {}

  async refresh(): Promise<void> {
    if (this.offer.isUnknown) await this.read();
    const locations = this.backups.map(({ revision }) => `n1-20260102T120000Z-c7-r${revision}.db`);
    this.offer = buildOffer({ ...NOTHING, locations });
  }

  async restore(cluster: ClusterMember): Promise<boolean> {
    const { disk, read, onRestore } = this;
    const [backup, ...older] = this.backups as [Backup];
    await read();
    if (backup.isDamaged) {
      this.backups = older;
      await this.refresh();
      return false;
    }
    const { index: appliedIndex, term: appliedTerm } = FIRST_ENTRY;
    const state = { ...emptyStateAt(backup.revision), appliedIndex, appliedTerm };
    const content = { ...backup, writes: () => [], state: () => state } as unknown as EtcdBackup;
    const bumpRevision = onRestore(cluster, backup) - backup.revision;
    await restoreMember(disk, content, { ...cluster, bumpRevision });
    return true;
  }
}
