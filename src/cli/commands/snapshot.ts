import { stat } from 'node:fs/promises';
import { parseInitialCluster } from '../../config/initial-cluster.js';
import { wholeNumber } from '../../config/option.js';
import { hasSameUrls, parseUrls, toUrls } from '../../config/urls.js';
import { formatId } from '../../lib/ids.js';
import { shellWord } from '../../lib/shell.js';
import { formatTime } from '../../lib/text.js';
import {
  findBackup,
  keyFileOrVariable,
  listBackups,
  openLocation,
  withLocalFile,
} from '../backups.js';
import { type Command, defineCommand } from '../command.js';
import { withClient } from '../connect.js';
import { badArguments, commandError } from '../failure.js';
import { parsed, pathFlag, toggle, value } from '../flags.js';
import { formatRows, humanBytes, note, withProgress, writeResult } from '../output.js';
import { recover } from './snapshot-recover.js';
import { save } from './snapshot-save.js';

const backups = () => import('../../backup/restore/manual.js');

const skipHashCheck = toggle(
  "accept a file with a wrong or missing hash, such as a copy of etcd's member/snap/db",
);

const list = defineCommand({
  usage: 'snapshot list <location>',
  description:
    'Lists the backups in a folder or in s3://BUCKET/PREFIX/, ordered by revision. A restore ' +
    'uses the one that is marked as newest. If several are marked, you must choose which ' +
    'one to restore. The command reads only the file names, and does not verify the backups.',
  examples: ['raftkv snapshot list s3://my-bucket/raftkv/ -w table'],
  hasTable: true,
  async run({ args: [location = ''], globals }) {
    const { store } = await openLocation(location.replace(/(?<=[^/])$/, '/'), '');
    const found = (await listBackups(store))
      .map(({ name, scheduled, modifiedTime, sizeBytes, isNewest }) => ({
        name,
        time: formatTime(scheduled?.time ?? modifiedTime),
        revision: scheduled?.revision ?? null,
        size: sizeBytes,
        timeline: scheduled ? formatId(scheduled.timelineId) : '',
        isNewest,
      }))
      .sort((a, b) => Number(a.revision) - Number(b.revision) || a.time.localeCompare(b.time));
    const rows = found.map(({ name, time, revision, size, timeline, isNewest }) => [
      name,
      time,
      String(revision ?? ''),
      humanBytes(size),
      isNewest ? `${timeline} (newest)`.trim() : timeline,
    ]);
    const head = ['NAME', 'TIME', 'REVISION', 'SIZE', 'TIMELINE'];
    await writeResult(globals, { backups: found }, await formatRows(globals, head, rows));
  },
});

const status = defineCommand({
  usage: 'snapshot status <location>',
  description:
    'Verifies a raftkv or etcd snapshot file. Prints its hash, its last revision, ' +
    'its key count and its size. ' +
    'Given a folder or s3://BUCKET/PREFIX/, it uses the newest backup.',
  flags: { 'skip-hash-check': skipHashCheck, 'backup-key-file': keyFileOrVariable },
  examples: [
    'raftkv snapshot status backup.db -w table',
    'raftkv snapshot status s3://my-bucket/raftkv/ --backup-key-file backup.key',
  ],
  hasTable: true,
  async run({ args: [location = ''], flags, globals }) {
    const { inspectBackup } = await backups();
    const { store, name } = await openLocation(location, flags['backup-key-file']);
    const file = await findBackup(store, name);
    if (name === null) note(`verifying ${store.describeLocation(file.name)}`);
    const { hash, revision, totalKey, size } = await withLocalFile(store, file, async (path) => ({
      ...(await inspectBackup(path, { skipHashCheck: flags['skip-hash-check'] })),
      size: (await stat(path)).size,
    }));
    const row = [hash.toString(16), String(revision), String(totalKey), humanBytes(size)];
    const table = await formatRows(
      globals,
      ['HASH', 'REVISION', 'TOTAL KEYS', 'TOTAL SIZE'],
      [row],
    );
    await writeResult(globals, { hash, revision, totalKey, totalSize: size }, table);
  },
});

/** If any of these flags is given, `snapshot restore` creates a data directory. */
const directoryFlags = {
  'data-dir': pathFlag('path to the data directory to create; default: <name>.raftkv'),
  'wal-dir': pathFlag('path to a separate directory for the Raft log; default: in --data-dir'),
  name: value('name of the member', 'default'),
  'initial-cluster': value(
    'peer URLs of all members of the new cluster',
    'default=http://localhost:2380',
  ),
  'initial-cluster-token': value('cluster token of the new cluster', 'etcd-cluster'),
  'initial-advertise-peer-urls': value('peer URLs of the member', 'http://localhost:2380'),
  'bump-revision': parsed(
    (text, name) => (text === 'auto' ? text : wholeNumber().parse(text, name)),
    'how much to increase the revision, which compacts the history and gives leases new IDs; ' +
      '0 keeps all three',
    'auto',
  ),
  'mark-compacted': toggle('has no effect; a revision that jumps is always marked as compacted'),
};

const restore = defineCommand({
  usage: 'snapshot restore <location>',
  description:
    'Replaces the data of the running cluster with a snapshot. The snapshot can be from raftkv ' +
    'or etcd, in a file or at s3://BUCKET/KEY. Given a folder or s3://BUCKET/PREFIX/, the ' +
    'command uses the newest backup. It shows what will be lost, asks for confirmation, and ' +
    'saves the current state first. If you give --data-dir, --wal-dir, --name, --bump-revision, ' +
    '--mark-compacted or any --initial-* flag, the command creates a data directory instead, as ' +
    'etcdutl does. With --join, restore one replica, and let the others join it. With ' +
    '--initial-cluster, run the command for each member, with the same file. The revision ' +
    'jumps, so that fencing tokens keep rising and clients reset their caches and watches.',
  unreachableAdvice:
    'set --endpoints to the running cluster. ' +
    'If no cluster is running, use `raftkv server --restore-from`, ' +
    'or add --data-dir to create a data directory',
  flags: {
    yes: toggle('do not ask for confirmation'),
    'save-to': pathFlag('where to save the current state; default: next to the snapshot'),
    'backup-key-file': keyFileOrVariable,
    'skip-hash-check': skipHashCheck,
    ...directoryFlags,
  },
  examples: [
    'raftkv snapshot restore backup.db --endpoints h1:2379,h2:2379,h3:2379',
    'raftkv snapshot restore backup.db --name n1 --data-dir n1 --initial-cluster ' +
      'n1=http://h1:2380,n2=http://h2:2380,n3=http://h3:2380 --initial-advertise-peer-urls ' +
      'http://h1:2380',
    'raftkv snapshot restore backup.db --data-dir copy --bump-revision 0  # keeps the history',
  ],
  async run({ args: [backup = ''], flags, given, globals }) {
    if (!Object.keys(directoryFlags).some((name) => given.has(name))) {
      const { restoreRunning } = await import('./snapshot-restore.js');
      return restoreRunning(backup, {
        globals,
        keyPath: flags['backup-key-file'],
        saveTo: flags['save-to'],
        skipHashCheck: flags['skip-hash-check'],
        isConfirmed: flags.yes,
      });
    }
    const { name } = flags;
    const dataDir = flags['data-dir'] || `${name}.raftkv`;
    const walDir = flags['wal-dir'] || null;
    const bumpRevision = flags['bump-revision'];
    const isJump = bumpRevision !== 0;
    if (given.has('mark-compacted') && flags['mark-compacted'] !== isJump) {
      throw badArguments(
        `--mark-compacted=${!isJump} contradicts --bump-revision=${bumpRevision}, because the ` +
          'history is compacted if and only if the revision jumps; leave out --mark-compacted',
      );
    }
    const members = parseInitialCluster(flags['initial-cluster']);
    const urls = toUrls(
      parseUrls('--initial-advertise-peer-urls', flags['initial-advertise-peer-urls']),
    );
    const own = members.find((member) => member.name === name);
    if (!own || !hasSameUrls(own.peerURLs, urls)) {
      throw commandError(
        `--initial-cluster must contain ${name}=${urls.join()} ` +
          'to match --name and --initial-advertise-peer-urls',
      );
    }
    const { restoreBackup } = await backups();
    const { store, name: fileName } = await openLocation(backup, flags['backup-key-file']);
    if (fileName === null) {
      throw badArguments(
        'all members must restore the same file, so specify a file instead of a folder; ' +
          `see raftkv snapshot list ${shellWord(backup)}`,
      );
    }
    const revision = await withLocalFile(store, await findBackup(store, fileName), async (path) => {
      const { size } = await stat(path);
      return withProgress('Restoring', (report) =>
        restoreBackup({
          backup: path,
          dataDir,
          walDir,
          name,
          members,
          bumpRevision,
          onProgress: (writtenBytes) => report(writtenBytes, size),
          clusterToken: flags['initial-cluster-token'],
          skipHashCheck: flags['skip-hash-check'],
        }),
      );
    });
    note(`restored ${backup} (revision ${revision}) into ${dataDir} for member ${name}`);
    if (bumpRevision === 'auto' && members.length > 1) {
      note('The revision jumps further when the cluster starts.');
    }
    if (isJump) {
      note('The leases have new IDs, so their keys and locks stay only until their TTL ends.');
    }
  },
});

const cancelRestore = defineCommand({
  usage: 'snapshot cancel-restore',
  description:
    'Cancels a `snapshot restore` that hangs, so that the cluster accepts writes again. ' +
    'The data is unchanged, unless the restore completes before it is cancelled.',
  examples: ['raftkv snapshot cancel-restore'],
  async run({ globals }) {
    const { cancelRunning } = await import('./snapshot-restore.js');
    await withClient(globals, cancelRunning);
  },
});

export const snapshotCommands: readonly Command[] = [
  save,
  list,
  status,
  restore,
  cancelRestore,
  recover,
];
