import { formatId } from '../lib/ids.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { mayFollow } from './configuration.js';
import type { RaftLog } from './log.js';
import type { AppendEntriesArgs, Configuration, LogEntry, MemberId, Term } from './messages.js';
import type { Raft } from './raft.js';

/*
 * Raft trusts all members of the cluster. However, a message that no correct member would send
 * could stop its receiver or do permanent damage. These checks compare a message with the
 * receiver's state. They run before the message changes anything, and throw MalformedMessageError,
 * which closes the sender's connection. The checks that need no state are in
 * src/transport/messages.ts.
 */

/** Checks the sender of AppendEntries and InstallSnapshot: a term has at most one leader (§5.2). */
export function checkLeader({ currentTerm, leaderId }: Raft, term: Term, sender: MemberId): void {
  if (term !== currentTerm || leaderId === null || leaderId === sender) return;
  throw new MalformedMessageError(
    `member ${formatId(sender)} claims to lead term ${term}, ` +
      `whose leader is ${formatId(leaderId)}`,
  );
}

/**
 * Checks the entries of `args` that are not in this member's log yet. Call this only if the log
 * matches the leader's log at prevLogIndex.
 */
export function checkNewEntries(raft: Raft, args: AppendEntriesArgs): void {
  const { log, ports } = raft;
  let before: Configuration | null = null;
  for (const entry of args.entries) {
    const { index, configuration } = entry;
    if (before === null) {
      if (index <= log.marker.index || log.termAt(index) === entry.term) continue;
      checkFirstNewEntry(log, entry);
      before = log.configurationAt(index - 1);
    }
    if (configuration && !mayFollow(before, configuration)) {
      throw new MalformedMessageError(
        `entry ${index} has a configuration that is invalid, or cannot follow the one before it`,
      );
    }
    ports.stateMachine.checkEntry(entry, before);
    before = configuration ?? before;
  }
}

function checkFirstNewEntry(log: RaftLog, { index, term }: LogEntry): void {
  const previousTerm = log.termAt(index - 1) ?? 0;
  if (term === 0 || term < previousTerm) {
    throw new MalformedMessageError(
      `entry ${index} of term ${term} cannot follow an entry of term ${previousTerm}`,
    );
  }
}
