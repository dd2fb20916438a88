import { formatId } from '../../lib/ids.js';
import type { Timeline } from '../../raft/timeline.js';
import type { RaftStoreOnDisk } from '../../storage/raft-store.js';
import type { MemberContext } from '../context.js';

/**
 * The timeline that this member belongs to. Each member of a cluster without a timeline id proposes
 * one (runPublisher), and the first that is committed counts.
 *
 * Invariant: the id comes only from an applied entry or a snapshot, because an entry that is not
 * committed can be replaced. It is then stored beside the log, and never changes.
 */
export class MemberTimeline {
  constructor(
    private readonly context: MemberContext,
    private readonly store: Pick<RaftStoreOnDisk, 'incarnations' | 'timeline' | 'saveTimeline'>,
    /** Stops the member. */
    private readonly fail: (error: unknown) => void,
  ) {}

  get own(): Timeline {
    const { kv } = this.context;
    const { store } = this;
    const { id, origin } = store.timeline.id === 0n ? kv().timeline : store.timeline;
    const isOpen = id === 0n && origin === 0n && store.incarnations.published === 0;
    return { id, origin, isOpen, ancestors: kv().timeline.ancestors };
  }

  /** Called when the key space may have received the id. */
  save(): void {
    const { kv, logger } = this.context;
    const { timeline } = kv();
    if (this.store.timeline.id !== 0n || timeline.id === 0n) return;
    logger.info({ timelineId: formatId(timeline.id) }, 'the cluster has a timeline id');
    this.store.saveTimeline(timeline).catch(this.fail);
  }
}
