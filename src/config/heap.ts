import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { ResourceLimits } from 'node:worker_threads';
import { ConfigError } from './errors.js';

const MIB = 2 ** 20;

/**
 * The memory limit for keys and leases, as a fraction of (V8's old generation - HEAP_RESERVE_MIB -
 * PROGRAM_MIB).
 *
 * The remaining memory is needed as headroom for two reasons: deleting all keys in one request
 * doubles the memory that they need, and a snapshot is loaded while the old keys are still in
 * memory.
 */
const KEY_MEMORY_PART = 0.4;
/** The fraction of the old generation that the member may use on behalf of its clients. */
const CLIENT_MEMORY_PART = 0.25;
/**
 * The number of connections allowed per MiB of heap. An idle connection needs 5 to 25 KiB,
 * depending on the headers that it has sent.
 */
const CONNECTIONS_PER_MIB = 16;
/** The part of the old generation that raftkv itself needs, before it holds any data. */
const PROGRAM_MIB = 16;
/** V8 can run out of memory before the old generation is full, so keys do not get this part. */
const HEAP_RESERVE_MIB = 4;
/**
 * The default of `--max-semi-space-size` in Node.js 20 and 22. Node.js 24 has a larger default, but
 * the difference is small compared with the default heap size of that version.
 */
const SEMI_SPACE_MIB = 16;

/** The minimum memory for a container or a systemd unit. Workloads with large values need more. */
export const MIN_CONTAINER_BYTES = 256 * MIB;
/** The memory that a member needs outside V8's old generation when clients write large values. */
const OUTSIDE_HEAP_MIB = 300;
/**
 * The limit for the old generation, as a fraction of (container memory - OUTSIDE_HEAP_MIB). The
 * remaining memory is left for buffers, caches and garbage, all of which grow as the old generation
 * grows.
 */
const HEAP_PART = 0.6;
/** The old generation may always use at least this fraction of the container's memory. */
const LEAST_HEAP_PART = 0.25;
/** In a container with less memory than this, caches and queues shrink in proportion. */
const FULL_BUFFERS_MIB = 1024;
/**
 * The default size limit for a response, as a fraction of (memory - IDLE_BYTES). The rest is for
 * keys, caches, and earlier responses that are still unread or wait for the garbage collector.
 */
const REPLY_PART = 0.2;
const IDLE_BYTES = 128 * MIB;

/**
 * Computes the member's memory limits from the heap size of its thread and the memory of its
 * container. Both matter, because Node.js by default permits a heap that is larger than a small
 * container.
 */
export function heapLimits(containerBytes = containerLimit(), heapMib = oldGenerationMib()) {
  const containerMib = Math.max(containerBytes, MIN_CONTAINER_BYTES) / MIB;
  const restMib = containerMib - OUTSIDE_HEAP_MIB;
  const mib = Math.min(heapMib, Math.max(HEAP_PART * restMib, LEAST_HEAP_PART * containerMib));
  const dataMib = Math.min(mib, heapMib - HEAP_RESERVE_MIB) - PROGRAM_MIB;
  return {
    keyBytes: Math.floor(KEY_MEMORY_PART * dataMib * MIB),
    clientBytes: Math.floor(CLIENT_MEMORY_PART * mib * MIB),
    replyBytes: Math.floor(REPLY_PART * (Math.min(containerMib * MIB, totalmem()) - IDLE_BYTES)),
    connections: Math.floor(CONNECTIONS_PER_MIB * mib),
    /** The size limits of caches and queues are multiplied by this factor, which is at most 1. */
    bufferScale: Math.min(1, containerMib / FULL_BUFFERS_MIB),
    /** Whether the container runs out of memory before V8 considers its heap full. */
    isContainerSmaller: restMib < heapMib,
  };
}

/**
 * When a member loads its keys, they may use up to this multiple of the memory limit for keys.
 *
 * A data directory or a backup can be above the limit, because the NOSPACE alarm is raised only
 * after the limit has been exceeded. A member must be able to load such data without a larger heap.
 */
export const MEMORY_TOLERANCE = 1.5;

/**
 * Throws if the keys that a member is loading need too much memory, so that the member fails with a
 * clear error instead of exhausting its heap.
 *
 * The check deliberately ignores the container's memory limit. A member that has outgrown its
 * container must still start, so that clients can delete keys to free memory.
 * @throws ConfigError
 */
export function requireHeapFor(memoryBytes: number): void {
  const { keyBytes } = heapLimits(Infinity);
  if (memoryBytes <= MEMORY_TOLERANCE * keyBytes) return;
  const mib = Math.round(keyBytes / MIB);
  throw new ConfigError(
    `the keys do not fit into the heap: they need more than the ${mib} MiB allowed for keys. ` +
      'The data is intact. Raise both --max-old-space-size in NODE_OPTIONS and the memory limit ' +
      'of the container; see docs/explanation/space-and-memory.md',
  );
}

/**
 * The `threadLimits` function caps the young generation only if at least this much memory is
 * available. With less memory, the default semi-space of Node.js may already be smaller than
 * SEMI_SPACE_MIB, and the cap would then enlarge the young generation.
 */
const LARGE_MACHINE_BYTES = 4096 * MIB;

/**
 * Returns the resource limits for an embedded member's thread. Without them, the young generation
 * would be four times as large on Node.js 24, which costs memory but gains no speed.
 */
export function threadLimits(): ResourceLimits {
  const isLarge = Math.min(totalmem(), containerLimit()) >= LARGE_MACHINE_BYTES;
  return isLarge ? { maxYoungGenerationSizeMb: 3 * SEMI_SPACE_MIB } : {};
}

/** Returns the memory limit of this process's cgroup in bytes, or Infinity if there is no limit. */
export function containerLimit(): number {
  return process.constrainedMemory() || Infinity;
}

/**
 * Returns V8's limit for the old generation, which holds long-lived objects. V8 reports only the
 * limit of the whole heap, so this function subtracts the young generation (three semi-spaces).
 */
function oldGenerationMib(): number {
  const { NODE_OPTIONS } = process.env;
  const options = [NODE_OPTIONS, ...process.execArgv].join(' ').replaceAll('_', '-');
  const given = (flag: string) =>
    Number([...options.matchAll(new RegExp(`--${flag}=(\\d+)`, 'g'))].at(-1)?.[1]);
  const youngMib = 3 * (given('max-semi-space-size') || SEMI_SPACE_MIB);
  const limitMib = getHeapStatistics().heap_size_limit / MIB;
  // An application may have changed NODE_OPTIONS since it started, so the size in that variable may
  // not be in effect. Never return more than V8's actual limit.
  return Math.min(given('max-old-space-size') || limitMib - youngMib, limitMib);
}
