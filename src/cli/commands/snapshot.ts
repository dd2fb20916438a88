import { existsSync, writeSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { ConfigError } from '../../config/errors.js';
import { parseInitialCluster } from '../../config/initial-cluster.js';
import { parseUrls } from '../../config/urls.js';
import { replaceFile } from '../../lib/files.js';
import { MaintenanceService, type SnapshotResponse } from '../../rpc/generated/etcdserverpb.js';
import { type Command, defineCommand } from '../command.js';
import { withClient } from '../connect.js';
import { ExitCode, explain, Failure } from '../failure.js';
import { integer, toggle, value } from '../flags.js';
import { humanBytes, printRows } from '../print.js';
import { note, writeOut } from '../stdio.js';

const backups = () => import('../../server/restore-backup.js');

const save = defineCommand({
  usage: 'snapshot save <filename>',
  description:
    'Saves a snapshot of the member at the endpoint to a file. ' +
    'It contains keys with their history, leases, users and roles. ' +
    'The file appears only after it is complete, verified and synced to disk.',
  flags: {
    'data-dir': value(
      'save the data directory of a stopped member instead, also if its log is damaged',
    ),
    'wal-dir': value('with --data-dir: the separate directory of its Raft log'),
  },
  examples: [
    'raftkv snapshot save backup.db  # restore it with raftkv snapshot restore',
    'raftkv snapshot save backup.db --data-dir n1  # from a member that does not start',
  ],
  async run(call) {
    const {
      args: [path = ''],
      globals,
    } = call;
    const [dataDir, walDir] = [call.flags['data-dir'], call.flags['wal-dir']];
    if (dataDir !== '') return saveStopped(dataDir, walDir || null, path);
    if (walDir !== '') throw new Failure(ExitCode.badArguments, '--wal-dir needs --data-dir');
    if (globals.endpoints.length > 1) {
      throw new Failure(
        ExitCode.error,
        'a snapshot is taken from one member; select one with --endpoints',
      );
    }
    try {
      requireDirectoryOf(path);
      let version = '';
      await replaceFile(path, async ({ fd }, partialPath) => {
        const onResponse = (response: SnapshotResponse): void => {
          version = response.version;
          // Synchronous, so that received data does not pile up in memory.
          for (let at = 0; at < response.blob.length;) at += writeSync(fd, response.blob, at);
        };
        await withClient(globals, (client) =>
          client.receive(MaintenanceService.Snapshot, {}, onResponse),
        );
        await (await backups()).verifyBackup(partialPath);
      });
      await writeOut([
        `Snapshot saved at ${path}\n`,
        version === '' ? '' : `Server version ${version}\n`,
      ]);
    } catch (thrown) {
      const failure = explain(thrown, globals);
      throw failure === null ? thrown : new Failure(ExitCode.interrupted, failure.line);
    }
  },
});

function requireDirectoryOf(path: string): void {
  const directory = dirname(path);
  if (existsSync(directory)) return;
  throw new Failure(ExitCode.error, `directory ${directory} does not exist; create it first`);
}

async function saveStopped(dataDir: string, walDir: string | null, path: string): Promise<void> {
  requireDirectoryOf(path);
  const { saveDirectory } = await import('../../server/save-directory.js');
  const { revision, loss } = await saveDirectory(dataDir, walDir, path);
  if (loss !== null) {
    note(`warning: the snapshot may lack acknowledged writes after revision ${revision}: ${loss}`);
  }
  await writeOut([`Snapshot saved at ${path}\n`]);
}

const skipHashCheck = toggle(
  "accept a file with a wrong or missing hash, such as a copy of etcd's member/snap/db",
);

const status = defineCommand({
  usage: 'snapshot status <filename>',
  description:
    'Verifies a snapshot file of raftkv or etcd. Prints its hash, its last revision, ' +
    'the number of its keys and its size.',
  flags: { 'skip-hash-check': skipHashCheck },
  examples: ['raftkv snapshot status backup.db -w table'],
  hasTable: true,
  async run(call) {
    const [path = ''] = call.args;
    const { inspectBackup } = await backups();
    const { hash, revision, totalKey } = await inspectBackup(path, {
      skipHashCheck: call.flags['skip-hash-check'],
    });
    const { size } = await stat(path);
    if (call.globals.format === 'json') {
      await writeOut([`${JSON.stringify({ hash, revision, totalKey, totalSize: size })}\n`]);
    } else {
      const row = [hash.toString(16), String(revision), String(totalKey), humanBytes(size)];
      await writeOut(
        printRows(call.globals, ['HASH', 'REVISION', 'TOTAL KEYS', 'TOTAL SIZE'], [row]),
      );
    }
  },
});

const restore = defineCommand({
  usage: 'snapshot restore <filename>',
  description:
    'Restores a snapshot of raftkv or etcd to a new or empty data directory. ' +
    'Run it once for each member of the new cluster, with the same ' +
    'file and --initial-cluster. Then start the members with the same options. ' +
    'Stop all old members first.',
  flags: {
    'data-dir': value('path to the data directory; default: <name>.raftkv'),
    'wal-dir': value('path to a separate directory for the Raft log; default: in --data-dir'),
    name: value('name of the member', 'default'),
    'initial-cluster': value(
      'peer URLs of all members of the new cluster',
      'default=http://localhost:2380',
    ),
    'initial-cluster-token': value('cluster token of the new cluster', 'etcd-cluster'),
    'initial-advertise-peer-urls': value('peer URLs of the member', 'http://localhost:2380'),
    'bump-revision': integer('how much to increase the latest revision', 0),
    'mark-compacted': toggle(
      'mark the latest revision as compacted; required with --bump-revision',
    ),
    'skip-hash-check': skipHashCheck,
  },
  examples: [
    'raftkv snapshot restore backup.db --name n1 --data-dir n1 --initial-cluster ' +
      'n1=http://h1:2380,n2=http://h2:2380,n3=http://h3:2380 --initial-advertise-peer-urls ' +
      'http://h1:2380',
    'raftkv snapshot restore backup.db --bump-revision 1000000000 --mark-compacted  # for ' +
      'clients that store revisions: their caches and watches start again',
  ],
  async run(call) {
    const [backup = ''] = call.args;
    const name = call.flags.name;
    const dataDir = call.flags['data-dir'] || `${name}.raftkv`;
    const walDir = call.flags['wal-dir'] || null;
    const bumpRevision = call.flags['bump-revision'];
    if (bumpRevision < 0 || bumpRevision > 0 !== call.flags['mark-compacted']) {
      throw new Failure(
        ExitCode.badArguments,
        '--bump-revision needs a positive number and --mark-compacted',
      );
    }
    const members = parseInitialCluster(call.flags['initial-cluster']);
    const urls = parseUrls(
      '--initial-advertise-peer-urls',
      call.flags['initial-advertise-peer-urls'],
    ).map(({ url }) => url);
    const own = members.find((member) => member.name === name);
    if (own?.peerURLs.toSorted().join() !== urls.toSorted().join()) {
      throw new ConfigError(
        `--initial-cluster has no ${name}=${urls.join()}, ` +
          'as --name and --initial-advertise-peer-urls say',
      );
    }
    const { restoreBackup } = await backups();
    const options = {
      clusterToken: call.flags['initial-cluster-token'],
      skipHashCheck: call.flags['skip-hash-check'],
    };
    const revision = await restoreBackup({
      backup,
      dataDir,
      walDir,
      name,
      members,
      bumpRevision,
      ...options,
    });
    note(`restored ${backup}, revision ${revision}, as member ${name} in ${dataDir}`);
  },
});

export const snapshotCommands: readonly Command[] = [save, status, restore];
