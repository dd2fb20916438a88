import { type Command, CommandKind } from '../../kv/commands.js';
import { decodeMemberChange } from '../../kv/member-changes.js';
import type { MemberRecord } from '../../kv/members.js';
import { formatId } from '../../lib/ids.js';
import type { MemberContext } from '../context.js';

const MESSAGES = {
  add: 'added a learner',
  promote: 'promoted a learner to voter',
  demote: 'demoted a voter to learner',
  remove: 'removed a learner',
};

/**
 * Runs on every member. Logs and counts each automatic membership change that the member applies.
 */
export class ChangeReporter {
  readonly counts = { add: 0, promote: 0, demote: 0, remove: 0 };
  /** The member list before the change. It still has the name of a removed member. */
  #members: readonly MemberRecord[];
  /** The target number of voters that was most recently logged. */
  #voters = 0;

  constructor(private readonly context: MemberContext) {
    this.#members = context.members();
  }

  /** See `ApplierEvents.onMembers`. */
  onApplied(command: Command | null): void {
    const { logger, members } = this.context;
    const before = this.#members;
    this.#members = members();
    this.#reportVoterCount();
    if (command?.kind !== CommandKind.changeMember) return;
    const { reason } = decodeMemberChange(command.request);
    if (reason === undefined) return;
    for (const [kind, { id, name }] of differences(before, this.#members)) {
      this.counts[kind]++;
      logger.info({ memberId: formatId(id), memberName: name, reason }, MESSAGES[kind]);
    }
  }

  /**
   * Logs the cluster's target number of voters when it changes. The number is also logged once
   * after each start, because a starting member proposes a `publishMember` command, and this method
   * is called when that command is applied.
   */
  #reportVoterCount(): void {
    const { kv, logger, selfManagement } = this.context;
    const { voters } = kv().settings;
    if (voters === this.#voters || selfManagement === undefined) return;
    this.#voters = voters;
    const fields = { voters, option: selfManagement.voters };
    if (voters === fields.option) {
      logger.info({ voters }, 'the cluster has stored its target number of voters');
    } else {
      logger.warn(fields, "the cluster's target number of voters differs from --voters");
    }
  }
}

function* differences(
  before: readonly MemberRecord[],
  after: readonly MemberRecord[],
): Generator<[keyof typeof MESSAGES, MemberRecord]> {
  for (const member of before) {
    const changed = after.find(({ id }) => id === member.id);
    if (!changed) yield ['remove', member];
    else if (changed.isLearner && !member.isLearner) yield ['demote', member];
  }
  for (const member of after) {
    const known = before.find(({ id }) => id === member.id);
    if (!known) yield ['add', member];
    else if (known.isLearner && !member.isLearner) yield ['promote', member];
  }
}
