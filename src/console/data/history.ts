import type { Bytes } from './bytes.js';
import {
  CompactedError,
  continues,
  type KeyEvent,
  type Position,
  readChanges,
  readPosition,
} from './changes.js';
import { readKey } from './keys.js';
import { onlyKey } from './ranges.js';

/** One write or deletion of a key. Its value is read when the user selects it. */
export interface Version {
  readonly revision: number;
  readonly kind: 'created' | 'changed' | 'deleted';
  readonly sizeBytes: number;
}

/** All versions of a key that the cluster still has. */
export interface KeyHistory {
  /** Oldest first. */
  readonly versions: readonly Version[];
  /** The revision before which versions were compacted, or 0 if none were. */
  readonly compactedAt: number;
  readonly position: Position;
}

/** @param previous the result of an earlier call, so that only newer versions are read */
export async function readHistory(
  key: Bytes,
  signal: AbortSignal,
  previous?: KeyHistory,
): Promise<KeyHistory> {
  const scope = [onlyKey(key)];
  const position = await readPosition(scope, signal);
  const known = previous && continues(previous.position, position) ? previous : undefined;
  let versions = [...(known?.versions ?? [])];
  let compactedAt = known?.compactedAt ?? 0;
  let after = known?.position.revision ?? 0;
  for (;;) {
    try {
      for await (const events of readChanges(scope, after, position.revision, signal)) {
        for (const event of events) versions.push(toVersion(event));
      }
      return { versions, compactedAt, position };
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      if (error.revision > position.revision) return readHistory(key, signal);
      // A compaction keeps the version that was current at its revision, but no watch reports it.
      after = compactedAt = error.revision;
      const entry = await readKey(key, signal, compactedAt);
      versions = entry ? [toVersion({ isDelete: false, entry })] : [];
    }
  }
}

function toVersion({ isDelete, entry }: KeyEvent): Version {
  const kindOfPut = entry.version === 1 ? 'created' : 'changed';
  return {
    revision: entry.modRevision,
    kind: isDelete ? 'deleted' : kindOfPut,
    sizeBytes: entry.value.length,
  };
}
