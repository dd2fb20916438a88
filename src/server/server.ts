import { removeDownload, RestoreSource } from '../backup/restore/source.js';
import { openBackupStore } from '../backup/stores/location.js';
import { NO_RESTORE } from '../config/backups.js';
import { listDirectories } from '../config/directories.js';
import { heapLimits } from '../config/heap.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import { toUrls } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import { SystemRandom } from '../lib/random.js';
import type { Policy } from '../lifecycle/decision.js';
import { Lifecycle } from '../lifecycle/lifecycle.js';
import type { Site } from '../lifecycle/ports.js';
import { assertCanListen } from '../net/listener.js';
import { hasData, keepEtcdOut } from '../storage/data-directory.js';
import { waitForDiskSpace } from '../storage/files.js';
import { removeGarbage } from '../storage/garbage.js';
import { openDataDirectory } from '../storage/leveldb/level-disk.js';
import { finishSettingAside } from '../storage/set-aside.js';
import { calledWithinMs } from '../transport/peer.js';
import { dataFolders } from './data-directory.js';
import { readKeys } from './keys.js';
import { chooseFreePorts, requireDescriptors } from './listeners.js';
import { prepareMember, type Served } from './member-host.js';
import { PeerNetwork } from './network.js';
import type { ServerHooks, Startup } from './startup.js';
import { Waiting } from './waiting.js';

/**
 * The member that a process is currently running. The daemon and embedded nodes both use this
 * interface.
 */
export interface Server extends Served {
  /**
   * Shuts the member down gracefully. Other members first take over its roles as leader and voter.
   * The member then waits up to `--shutdown-grace` for requests in progress, and closes the data
   * directory. This method can be called several times.
   */
  stop(): Promise<void>;
}

/**
 * Starts a member and its listeners. If the start fails, the promise rejects only after everything
 * has been closed again. A replica without data first waits until it can join or bootstrap a
 * cluster.
 */
export async function startServer(
  given: ServerConfig,
  logger: Logger,
  hooks: ServerHooks,
): Promise<Server> {
  requireDescriptors();
  const config = await chooseFreePorts(given);
  const setup = await readKeys(config, logger);
  hooks.onKeysRead?.();
  // Check options and ports before the member's identity is stored. The identity is derived from
  // the peer URLs only once, so correcting a wrong URL later would not change the stored identity.
  const { backups, backupKeyFile } = config;
  if (backups) await openBackupStore(backups.directory, backupKeyFile, AbortSignal.abort());
  for (const { url } of [...config.listenPeerUrls, ...clientSideUrls(config)]) {
    await assertCanListen(url, hooks.signal);
  }

  // This process may run several members one after another. They all share this object, so that
  // each sees the latest reloaded value of --voters.
  const selfManagement = config.selfManagement && { ...config.selfManagement };
  if (selfManagement) await finishSettingAside(config);
  const readJoin = async () => {
    const reloaded = await hooks.reload?.();
    if (reloaded && selfManagement) selfManagement.voters = reloaded.voters;
    return reloaded?.join ?? config.join;
  };
  const policy = (): Policy =>
    selfManagement
      ? { ...selfManagement, kind: 'selfManaged' }
      : { kind: 'static', state: config.initialClusterState, bootstrap: config.bootstrap };
  const network = new PeerNetwork(setup, hooks.discover ?? readJoin);
  const waiting = new Waiting(setup);
  const lifecycle = await Lifecycle.start<Served>(
    {
      settings: {
        ...config,
        hasWalDir: config.walDir !== null,
        listenMs: calledWithinMs(toUrls(config.listenPeerUrls), config.electionTimeoutMs),
      },
      policy,
      clock: new SystemClock(),
      wallClock: Date.now,
      random: new SystemRandom(),
      logger,
      network,
      waiting,
      folders: dataFolders(config, logger),
      firstRevision: hooks.firstRevision ?? (() => 1),
      async open(resources, signal) {
        if (selfManagement) await waiting.openProbes();
        const advertised = selfManagement ? await network.advertise(waiting, signal) : config;
        const shared = { ...hooks, ...setup, resources, waiting, network };
        return openSite({ ...shared, config: { ...advertised, selfManagement } }, signal);
      },
      onRestarted() {
        Object.assign(server, lifecycle.current);
        hooks.onRejoined?.();
      },
      onFailure: hooks.onFailure,
    },
    hooks.signal,
  );
  const server: Server = { ...lifecycle.current, stop: () => lifecycle.stop() };
  return server;
}

async function openSite(startup: Startup, signal: AbortSignal): Promise<Site<Served>> {
  const { config, logger, resources, waiting } = startup;
  const { dataDir, walDir, restoreFrom, backups, backupKeyFile } = config;
  // If the disk is full, try to make room by removing unneeded files before waiting for free space.
  const makeRoom = async () => !(await hasData(dataDir)) || removeGarbage(dataDir, walDir, logger);
  for (const path of listDirectories(config)) {
    await waitForDiskSpace(path, logger, signal, makeRoom, (reason) => waiting.show(reason));
  }
  waiting.clear();
  const directory = await openDataDirectory(dataDir, {
    logDir: walDir,
    isSynced: !config.unsafeNoFsync,
    bufferScale: heapLimits().bufferScale,
    hasForeignChildren: startup.hasForeignChildren,
  });
  resources.add(() => directory.close());
  await removeDownload(dataDir);
  const { disk } = directory;
  const mayRestore = restoreFrom === null ? backups !== null : restoreFrom !== NO_RESTORE;
  const openStore = (location: string) => openBackupStore(location, backupKeyFile, signal);
  const source = { config, disk, clock: new SystemClock(), logger, openStore, signal };
  return {
    disk,
    peerURLs: toUrls(config.initialAdvertisePeerUrls).sort(),
    restorer: () => (mayRestore ? new RestoreSource(source) : null),
    async prepare(identity, hasData) {
      await keepEtcdOut(dataDir);
      return prepareMember(startup, directory, identity, hasData);
    },
  };
}
