import { readdir, readFile, readlink } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Relay } from '../support/relay.js';

const POLL_MS = 20;

interface Host {
  readonly pid: number;
  readonly isRunning: boolean;
}

/**
 * Relays between processes, which delay all data and can cut a process off in both directions. As
 * with TCP, what is sent during a partition arrives after it. Needs Linux, but no privileges.
 */
export class Network {
  /** The processes whose outgoing connections can be cut. */
  readonly hosts = new Set<Host>();
  readonly #cutOff = new Set<Host | undefined>();
  readonly #relays = new Map<number, Relay>();

  /** @param delayMs in each direction */
  constructor(private readonly delayMs: number) {}

  /** Relays `port` to `target`. If `owner` is given, the port is cut off together with it. */
  async open(port: number, target: number, owner?: Host): Promise<void> {
    const relay = new Relay(target, port);
    relay.delayMs = this.delayMs;
    relay.onConnection = (connection) => {
      const { remotePort = 0 } = connection.caller;
      let caller: Promise<Host | undefined> | undefined;
      const isCut = async () => {
        if (this.#cutOff.size === 0) return false;
        if (this.#cutOff.has(owner)) return true;
        // The search is slow, so it happens only during a partition.
        caller ??= this.#callerAt(remotePort, port);
        return this.#cutOff.has(await caller);
      };
      connection.hold = async () => {
        while (await isCut()) await sleep(POLL_MS);
      };
    };
    this.#relays.set(port, relay);
    await relay.open();
  }

  /** Refuses new connections, by default on all ports. */
  close(ports: Iterable<number> = this.#relays.keys()): void {
    for (const port of ports) this.#relays.get(port)?.stopListening();
  }

  async cutOff(host: Host, durationMs: number): Promise<void> {
    this.#cutOff.add(host);
    await sleep(durationMs);
    this.#cutOff.delete(host);
  }

  /** Finds the process that has connected from one port to another. See proc_net(5). */
  async #callerAt(...ports: number[]): Promise<Host | undefined> {
    const ends = ports.map((port) => `\\w+:0*${port.toString(16)}`).join(' ');
    const row = new RegExp(`${ends}(?: +\\S+){6} +(\\d+)`, 'i');
    const inode = row.exec(await readFile('/proc/net/tcp', 'latin1'))?.[1];
    for (const host of this.hosts) {
      if (host.isRunning && (await openFiles(host.pid)).includes(`socket:[${inode}]`)) return host;
    }
    return undefined;
  }
}

/** The process can end or close files meanwhile. */
async function openFiles(pid: number): Promise<string[]> {
  const names = await readdir(`/proc/${pid}/fd`).catch(() => []);
  return Promise.all(names.map((name) => readlink(`/proc/${pid}/fd/${name}`).catch(() => '')));
}
