import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { IS_WINDOWS } from '../lib/files.js';

/**
 * The minimum number of file descriptors that a member needs. If the process's limit were lower,
 * not enough descriptors would be left for the databases.
 */
export const MIN_DESCRIPTORS = 256;
/**
 * The number of file descriptors reserved for uses other than clients. The reserve is capped at
 * half of the process's limit.
 */
const MAX_RESERVED = 512;
/**
 * The maximum numbers of connections to the peer port and to the metrics port. These connections
 * use reserved file descriptors.
 */
const MAX_PEER_CONNECTIONS = 100;
const MAX_METRICS_CONNECTIONS = 100;
/** The peer port and the metrics port may each use at most this fraction of all descriptors. */
const SMALL_PART = 1 / 16;

/**
 * How many connections each kind of port may have. Connections must not use up all file
 * descriptors, because the member stops if a database cannot open a file.
 *
 * These limits leave at least 312 descriptors (or a quarter of the total, if that is fewer) for
 * databases, logs and outgoing connections.
 */
export function connectionLimitsOfProcess() {
  const descriptors = descriptorLimit();
  const part = Math.floor(descriptors * SMALL_PART);
  return {
    clients: descriptors - Math.min(MAX_RESERVED, Math.floor(descriptors / 2)),
    metrics: Math.min(MAX_METRICS_CONNECTIONS, part),
    peers: Math.min(MAX_PEER_CONNECTIONS, part),
  };
}

/**
 * A shell command that prints two limits on file descriptors. The first is the limit of this
 * process, which the shell inherits. The second is the limit of the macOS kernel, which may be
 * lower.
 */
const PRINT_LIMITS = 'ulimit -n; /usr/sbin/sysctl -n kern.maxfilesperproc';
let limit: number | undefined;

/** File descriptor limit of this process. Infinity if the system has none, as on Windows. */
export function descriptorLimit(): number {
  return (limit ??= IS_WINDOWS ? Infinity : Math.min(...readLimits().map(Number)));
}

function readLimits(): string[] {
  try {
    return readFileSync('/proc/self/limits', 'utf8').match(/(?<=^Max open files +)\d+/m) ?? [];
  } catch {
    const { stdout } = spawnSync('/bin/sh', ['-c', PRINT_LIMITS], { timeout: 10_000 });
    return String(stdout).match(/^\d+$/gm) ?? [];
  }
}
