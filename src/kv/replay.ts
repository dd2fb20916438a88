import { MAX_UNFLUSHED_BYTES } from '../lib/limits.js';
import { decodeEntry } from './commands.js';
import type { KvStateMachine } from './state-machine.js';

/**
 * Applies entries to the state machine of a stopped member, and then flushes the state machine. The
 * entries may be uncommitted, so a member with the resulting state must never rejoin its cluster.
 *
 * @param entries the entries after `first.appliedIndex`
 * @param requireVersion throws if this build cannot apply commands of the given version
 * @param reopen completes a restore in the store, and opens the state machine again
 * @returns the state machine after all entries have been applied
 */
export async function replay(
  first: KvStateMachine,
  entries: readonly { readonly index: number; readonly term: number; readonly payload: Buffer }[],
  requireVersion: (commandVersion: number) => void,
  reopen: () => Promise<KvStateMachine>,
): Promise<KvStateMachine> {
  let kv = first;
  for (const { index, term, payload } of entries) {
    requireVersion(kv.commandVersion);
    const command = decodeEntry(payload);
    if (command === null || command instanceof Error) kv.applyNoop(index, term);
    else kv.beginApply(index, term, command, Infinity);
    while (kv.isApplying) kv.continueApply(Infinity);
    if (kv.isRestoreDue || kv.pendingBytes >= MAX_UNFLUSHED_BYTES) await kv.flush();
    if (kv.isRestoreDue) kv = await reopen();
  }
  await kv.flush();
  return kv;
}
