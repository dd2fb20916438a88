import type { Clock } from '../../lib/clock.js';
import { formatPaddedId } from '../../lib/ids.js';
import type { Server } from '../../server/server.js';
import type { MemberState } from '../protocol.js';
import type { NodeStatus } from '../status.js';

/** Describes a running member for its nodes. */
export class StateReader {
  /** When the leader was lost (clock reading, ms), or null if there is a leader. */
  #leaderlessSince: number | null = null;
  #isReady = false;

  constructor(
    private readonly server: Server,
    private readonly name: string,
    private readonly clock: Clock,
  ) {}

  onReady(): void {
    this.#isReady = true;
  }

  /** Also call this on every leader change, because it records when the leader was lost. */
  read(): MemberState {
    const status = this.#status();
    this.#leaderlessSince =
      status.leader === null ? (this.#leaderlessSince ?? this.clock.now()) : null;
    return {
      status,
      clientUrls: this.server.clientUrls,
      isReady: this.#isReady && !status.isStopped,
      whyNoLeader: status.leader === null ? this.whyNoLeader() : null,
    };
  }

  /**
   * For example `none known for 3.1 s, in term 4; http://b:2380 answers; http://c:2380 does not
   * answer`.
   */
  whyNoLeader(): string {
    const { member, reaches } = this.server;
    const forMs = this.#leaderlessSince === null ? 0 : this.clock.now() - this.#leaderlessSince;
    const none = `none known for ${(forMs / 1000).toFixed(1)} s, in term ${member.status().term}`;
    const peers = member.members().filter(({ id }) => id !== member.memberId);
    if (peers.length === 0) {
      return `${none}; this member is alone, and will lead after its election timeout`;
    }
    const list = (those: typeof peers, one: string, several: string): string => {
      if (those.length === 0) return '';
      const urls = those.map(({ peerURLs }) => peerURLs.join()).join(' and ');
      return `; ${urls} ${those.length === 1 ? one : several}`;
    };
    const answering = list(
      peers.filter(({ id }) => reaches(id)),
      'answers',
      'answer',
    );
    const silent = list(
      peers.filter(({ id }) => !reaches(id)),
      'does not answer',
      'do not answer',
    );
    return none + answering + silent;
  }

  #status(): NodeStatus {
    const { member } = this.server;
    const status = member.status();
    return {
      id: formatPaddedId(status.memberId),
      name: this.name,
      clusterId: formatPaddedId(status.clusterId),
      role: status.role,
      term: status.term,
      isStopped: member.isStopped,
      leader: status.leaderId === null ? null : formatPaddedId(status.leaderId),
      revision: status.revision,
      commitIndex: status.commitIndex,
      appliedIndex: status.lastApplied,
      dbSizeBytes: status.dbSizeBytes,
      members: member.members().map(({ id, name, isLearner, peerURLs, clientURLs }) => ({
        id: formatPaddedId(id),
        name,
        isLearner,
        peerUrls: peerURLs,
        clientUrls: clientURLs,
      })),
    };
  }
}
