import { decodeOrRefuse } from './commands.js';
import { type KvStateMachine, MAX_UNFLUSHED_BYTES } from './state-machine.js';

/**
 * Applies entries to the state machine of a member that does not run, and flushes it. They need not
 * be committed, so the result must never return to its cluster.
 *
 * @param entries those after `kv.appliedIndex`
 * @param requireVersion throws unless this build can apply commands of that version
 */
export async function replay(
  kv: KvStateMachine,
  entries: readonly { readonly index: number; readonly term: number; readonly payload: Buffer }[],
  requireVersion: (commandVersion: number) => void,
): Promise<void> {
  for (const { index, term, payload } of entries) {
    requireVersion(kv.commandVersion);
    const command = payload.length === 0 ? null : decodeOrRefuse(payload);
    if (command === null || command instanceof Error) kv.applyNoop(index, term);
    else kv.beginApply(index, term, command, Infinity);
    while (kv.isApplying) kv.continueApply(Infinity);
    if (kv.pendingBytes >= MAX_UNFLUSHED_BYTES) await kv.flush();
  }
  await kv.flush();
}
