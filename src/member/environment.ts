import type { Clock, Logger, PeerAddress, PeerClient, Random, Transport } from '../raft/ports.js';
import type { Disk } from '../storage/disk.js';

/**
 * The environment of a member: clock, disk, network, and callbacks into the code that runs the
 * member.
 */
export interface Environment {
  readonly clock: Clock;
  /** Milliseconds since 1970. Without it, `clock` must keep running while the member is down. */
  readonly wallClock?: () => number;
  readonly random: Random;
  readonly disk: Disk;
  readonly transport: Transport;
  /**
   * Sends requests to peers. Without this client, the member cannot check its incarnations and its
   * data against what the peers have stored.
   */
  readonly peerClient?: PeerClient;
  readonly logger: Logger;
  /**
   * Called at each start of a member that may bootstrap a cluster. The member neither votes nor
   * campaigns until the promise resolves, and fails if the promise rejects.
   */
  readonly beforeBootstrap?: () => Promise<void>;
  /** Called with the addresses of the peers when the member starts, and whenever they change. */
  readonly onPeers?: (peers: readonly PeerAddress[]) => void;
  /**
   * Called once, after the member has stopped because of an error. The error's code is
   * MEMBER_REMOVED if the member was removed from the cluster.
   */
  readonly onFailure: (error: Error) => void;
}
