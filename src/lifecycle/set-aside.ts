/* When a replica rejoins as a new member, this module handles the data of its previous member. */
import { formatId } from '../lib/ids.js';
import type { Disk } from '../storage/disk.js';
import { SET_ASIDE } from '../storage/files.js';
import type { MemberMarker } from '../storage/member-store.js';

/**
 * The name of the file in a replica's data directory that holds the id of the last cluster that the
 * replica has seen.
 */
export const SEEN_CLUSTER_FILE = 'seen-cluster';

/** This file exists if the cluster is known to have all writes that are in `set-aside`. */
const REDUNDANT_FILE = `${SET_ASIDE}/redundant`;

/**
 * A data directory that no member is using at the moment. Its folder `set-aside` holds the data of
 * the previous member.
 */
export interface DataFolders extends Pick<Disk, 'writeFile' | 'exists'> {
  /**
   * Returns the marker of the member whose data is in `folder`, or null if the folder has no data
   * or the marker cannot be read.
   */
  readMarker(folder: 'current' | 'setAside'): Promise<MemberMarker | null>;
  /** Deletes the previous contents of `set-aside`, and moves the current data there. */
  moveAside(): Promise<void>;
  /** Deletes the current data. */
  discard(): Promise<void>;
  /**
   * Renames the folder `set-aside` to `set-aside-SUFFIX`, if it exists. The renamed folder is never
   * deleted automatically.
   */
  archive(suffix: string): Promise<void>;
}

/**
 * Records that the replica has seen this cluster. The replica then refuses to bootstrap a cluster
 * until an operator declares the recorded cluster lost.
 */
export function recordSeenCluster(disk: Pick<Disk, 'writeFile'>, clusterId: bigint): Promise<void> {
  return disk.writeFile(SEEN_CLUSTER_FILE, Buffer.from(`${formatId(clusterId)}\n`));
}

/**
 * Sets the data aside, and records the id of the cluster that it belongs to. The recorded id
 * prevents the replica from bootstrapping an empty cluster while it still holds the data of the old
 * cluster.
 *
 * @param isRedundant whether the cluster is known to have all writes in the data
 */
export async function setDataAside(
  folders: DataFolders,
  nowMs: number,
  isRedundant: boolean,
): Promise<void> {
  const former = await folders.readMarker('current');
  await recordSeenCluster(folders, former?.clusterId ?? 0n);
  await keepOnlyCopy(folders, nowMs);
  await folders.moveAside();
  if (isRedundant) await folders.writeFile(REDUNDANT_FILE, Buffer.alloc(0));
}

/**
 * Call this before replacing or deleting the data in `set-aside`. That data may be the only copy of
 * some writes, so this function renames its folder unless the cluster of the current data is known
 * to have all of them.
 */
export async function keepOnlyCopy(folders: DataFolders, nowMs: number): Promise<void> {
  const aside = await folders.readMarker('setAside');
  const current = await folders.readMarker('current');
  if (aside && aside.clusterId === current?.clusterId && (await folders.exists(REDUNDANT_FILE))) {
    return;
  }
  await folders.archive(`${formatId(aside?.clusterId ?? 0n)}-${nowMs}`);
}
