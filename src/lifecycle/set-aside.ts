/* When a replica joins again as a new member, this module handles its former member's data. */
import { formatId } from '../lib/ids.js';
import type { Disk } from '../storage/disk.js';
import type { MemberMarker } from '../storage/member-store.js';

/** The id of the last cluster that a replica has seen. The file is in its data directory. */
export const SEEN_CLUSTER_FILE = 'seen-cluster';

/**
 * A data directory that no member is using at the moment. Its folder `set-aside` holds the data of
 * the previous member.
 */
export interface DataFolders extends Pick<Disk, 'writeFile'> {
  /**
   * Returns the marker of the member whose data are in `folder`, or null if the folder has no data
   * or the marker is damaged.
   */
  readMarker(folder: 'current' | 'setAside'): Promise<MemberMarker | null>;
  /** Moves the current data to `set-aside`, and deletes what was there. */
  moveAside(): Promise<void>;
  /** Deletes the current data. */
  discard(): Promise<void>;
  /** Renames `set-aside` to `set-aside-SUFFIX`, which only an operator deletes. */
  archive(suffix: string): Promise<void>;
}

/**
 * Records that the replica has seen this cluster. From then on the replica never bootstraps a
 * cluster, until an operator declares the recorded cluster lost.
 */
export function recordSeenCluster(disk: Pick<Disk, 'writeFile'>, clusterId: bigint): Promise<void> {
  return disk.writeFile(SEEN_CLUSTER_FILE, Buffer.from(`${formatId(clusterId)}\n`));
}

/**
 * Sets the data aside, and records the id of the cluster that they belong to. The record keeps the
 * replica from bootstrapping an empty cluster in place of the one whose data it still holds.
 */
export async function setDataAside(folders: DataFolders, nowMs: number): Promise<void> {
  const former = await folders.readMarker('current');
  await recordSeenCluster(folders, former?.clusterId ?? 0n);
  await keepOtherCluster(folders, nowMs);
  await folders.moveAside();
}

/**
 * Call this before the data that were set aside are replaced or deleted. If they belong to a
 * different cluster than the current data, they may be that cluster's only copy, so they are
 * archived under their own name.
 */
export async function keepOtherCluster(folders: DataFolders, nowMs: number): Promise<void> {
  const aside = await folders.readMarker('setAside');
  const current = await folders.readMarker('current');
  if (aside === null || aside.clusterId === current?.clusterId) return;
  await folders.archive(`${formatId(aside.clusterId)}-${nowMs}`);
}
