import type { Clock } from '../lib/clock.js';
import { formatPaddedId } from '../lib/ids.js';
import type { Member } from '../member/member.js';
import type { Server } from '../server/server.js';

/** Describes a missing leader for errors: how long there has been none, and which peers answer. */
export class Leaderless {
  /** Since when there is no leader (clock reading, ms). Null: there is a leader. */
  #since: number | null;

  constructor(
    private readonly server: Server,
    private readonly clock: Clock,
  ) {
    this.#since = leaderOf(server.member).id === null ? clock.now() : null;
  }

  onLeaderChange({ id }: LeaderChange): void {
    this.#since = id === null ? (this.#since ?? this.clock.now()) : null;
  }

  /**
   * For example `none known for 3.1 s, in term 4; http://b:2380 answers; http://c:2380 does not
   * answer`.
   */
  explain(): string {
    const { member, reaches } = this.server;
    const forMs = this.#since === null ? 0 : this.clock.now() - this.#since;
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
}

export interface LeaderChange {
  /** 16 hexadecimal digits. Null: no leader. */
  readonly id: string | null;
  readonly isSelf: boolean;
  readonly term: number;
}

/** Reports each change of the leader until the member stops. */
export async function watchLeader(
  member: Member,
  tell: (change: LeaderChange) => void,
): Promise<void> {
  let known = leaderOf(member);
  while (!member.isStopped) {
    await member.consensus.leadershipChange();
    const now = leaderOf(member);
    const isNews = now.id !== known.id || (now.id !== null && now.term !== known.term);
    known = now;
    if (isNews && !member.isStopped) tell(now);
  }
}

export function leaderOf(member: Member): LeaderChange {
  const { leaderId, memberId, term } = member.status();
  return {
    id: leaderId === null ? null : formatPaddedId(leaderId),
    isSelf: leaderId === memberId,
    term,
  };
}
