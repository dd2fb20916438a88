import { readFileSync } from 'node:fs';

/** With fewer, the reserve would be too small for the databases. */
export const MIN_DESCRIPTORS = 256;
/** File descriptors that clients cannot use. Half of them if the process has few. */
const MAX_RESERVED = 512;
/** Connections to the peer port and to the metrics port, which are part of the reserve. */
const MAX_PEER_CONNECTIONS = 100;
const MAX_METRICS_CONNECTIONS = 100;
/** Peer and metrics connections may each use this part of all file descriptors. */
const SMALL_PART = 1 / 16;

/** How many connections each kind of port may have. */
export interface ConnectionLimits {
  readonly clients: number;
  readonly metrics: number;
  readonly peers: number;
}

/**
 * Divides the file descriptors of the process. At least a quarter remains for databases, logs and
 * outgoing connections, up to 312. A database that cannot open a file stops the member, and nobody
 * who can connect to a port must be able to cause that.
 */
export function connectionLimitsOfProcess(descriptors = descriptorLimit()): ConnectionLimits {
  const part = Math.floor(descriptors * SMALL_PART);
  return {
    clients: descriptors - Math.min(MAX_RESERVED, Math.floor(descriptors / 2)),
    metrics: Math.min(MAX_METRICS_CONNECTIONS, part),
    peers: Math.min(MAX_PEER_CONNECTIONS, part),
  };
}

/** File descriptor limit of this process. Infinity if the system does not report it. */
export function descriptorLimit(): number {
  try {
    const [, soft] =
      /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    return soft === undefined ? Infinity : Number(soft);
  } catch {
    return Infinity;
  }
}
