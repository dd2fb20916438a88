import type { SnapshotMarker } from './messages.js';
import type { IncomingSnapshot } from './ports.js';

/** A complete and verified snapshot. The applier installs it and then calls `installed`. */
export interface IncomingInstall {
  readonly marker: SnapshotMarker;
  readonly incoming: IncomingSnapshot;
  /**
   * Resumes the task that received the snapshot and is waiting for it to be installed. This
   * function is called after the installation, or when the member stops.
   */
  readonly installed: () => void;
}

/** A snapshot that a follower is receiving in chunks (InstallSnapshot, §7). */
export interface PartialSnapshot {
  /** Distinguishes the attempts of one leader to send a snapshot. */
  readonly attemptId: number;
  readonly term: number;
  readonly marker: SnapshotMarker;
  readonly incoming: IncomingSnapshot;
  expectedOffset: number;
}
