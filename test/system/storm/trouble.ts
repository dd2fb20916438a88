import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TestRandom } from '../../support/random.js';
import { GrpcConnection, type Metadata } from '../../support/wire/grpc-connection.js';
import { opening } from '../../unit/http2/raw-client.js';
import { type HonestClient, HOSTILE_USERS } from './honest-client.js';
import type { Member } from './members.js';
import { HOST, times } from './requests.js';
import type { Verdict } from './verdict.js';

/** Folders that every storm has, for troubles to read. */
export const SMALL_KEYS = 'small/';
export const LARGE_KEYS = 'large/';

/** A member does not have to answer a hostile client. The client waits this long for a response. */
const HOSTILE_WAIT_MS = 2_000;

/** One kind of hostile or careless client, or of fault. */
export interface Trouble {
  readonly name: string;
  /** One line for `--help`. */
  readonly description: string;
  /** What no other trouble may use at the same time. */
  readonly takes?: readonly ('disk space' | 'a member' | 'everything')[];
  readonly needsUsers?: boolean;
  /** It stores so much that the alarm NOSPACE is correct. */
  readonly raisesAlarm?: boolean;
  readonly changesTerm?: boolean;
  /**
   * Runs the attack or the fault. Its connections stay open until the honest client has been
   * served.
   */
  run(scene: Scene, stage: Stage): Promise<void>;
}

/** What all troubles of a wave share. */
export interface Stage {
  readonly verdict: Verdict;
  readonly honest: HonestClient;
  readonly leader: Member;
  /** The follower that hostile clients attack. */
  readonly follower: Member;
  /** The follower that faults make unavailable for a whole wave. */
  readonly spare: Member;
  /** Closes the connections of the wave. */
  readonly signal: AbortSignal;
  /** What ends the faults after the wave. */
  readonly repairs: (() => Promise<void>)[];
}

/** One run of a trouble: its parameters, its target and its connections. */
export class Scene {
  /** What was drawn from the seed, for the report. */
  readonly parameters: string[] = [];
  /** The member that the clients of this trouble connect to. */
  readonly target: Member;

  constructor(
    private readonly stage: Stage,
    private readonly random: TestRandom,
  ) {
    this.target = stage[this.pick('target', ['leader', 'follower'])];
  }

  between(name: string, low: number, high: number): number {
    return this.pick(name, [this.random.between(low, high)]);
  }

  pick<const T extends string | number | boolean>(name: string, choices: readonly T[]): T {
    const value = this.random.pick(choices);
    this.parameters.push(`${name}=${value}`);
    return value;
  }

  /** A valid token of a hostile user for the target. Empty without users. */
  logIn(): Promise<string> {
    return this.stage.honest.logIn(this.target, this.pick('user', HOSTILE_USERS));
  }

  /** The seed decides whether the client logs in. */
  async maybeLogIn(): Promise<string> {
    return this.pick('loggedIn', [false, true]) ? this.logIn() : '';
  }

  /** Opens gRPC connections to the target. */
  connections(count: number, port?: number): GrpcConnection[] {
    return times(count, () => new GrpcConnection(this.#connect(port), HOST));
  }

  /** Starts calls on each connection that send `body` and stay open, and waits for them a while. */
  leaveOpen(
    connections: GrpcConnection[],
    calls: number,
    path: string,
    body: Buffer,
    metadata: Metadata,
  ): Promise<void> {
    const start = (connection: GrpcConnection) =>
      new Promise((resolve) => connection.start(path, body, resolve, metadata, true));
    return this.waitFor(connections.flatMap((connection) => times(calls, () => start(connection))));
  }

  /** Sends the same bytes on new connections, and waits a while until they are sent. */
  async send(connections: number, bytes: Buffer | string, reads = false) {
    const sockets = times(connections, () => this.#connect());
    if (reads) for (const socket of sockets) socket.resume();
    await this.waitFor(
      sockets.map((socket) => new Promise((resolve) => socket.write(bytes, resolve))),
    );
    return sockets;
  }

  /** Sends HTTP/2 frames on new connections, which discard the responses. */
  flood(connections: number, ...frames: Buffer[]) {
    return this.send(connections, Buffer.concat([opening, ...frames]), true);
  }

  /** Waits a while for requests that may fail, or may never end. */
  async waitFor(requests: readonly Promise<unknown>[]): Promise<void> {
    await Promise.race([Promise.allSettled(requests), sleep(HOSTILE_WAIT_MS)]);
  }

  #connect(port = this.target.port): Socket {
    // The member may reset the connection of a hostile client.
    return connect({ host: HOST, port, signal: this.stage.signal }).on('error', () => undefined);
  }
}
