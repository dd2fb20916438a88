import type { ClientRequest } from 'node:http';
import { connect, type Socket } from 'node:net';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { type HonestClient, HOSTILE_USERS } from './honest-client.js';
import type { Ledger } from './ledger.js';
import type { Member } from './members.js';
import { HOST, sendHttp, times } from './requests.js';
import type { Verdict } from './verdict.js';

/** Keys that every storm has, for troubles to read. */
export const SMALL_KEYS = { folder: 'small/', count: 3_000, valueBytes: 100 };
export const LARGE_KEYS = { folder: 'large/', count: 4, valueBytes: 1_000_000 };

/** A member owes a hostile client no response. The client waits this long for it. */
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
  /** Does the harm. Its connections stay open until the honest client has been served. */
  run(scene: Scene): Promise<void>;
}

/** What all troubles of a wave share. */
export interface Stage {
  readonly verdict: Verdict;
  readonly ledger: Ledger;
  readonly honest: HonestClient;
  readonly leader: Member;
  /** The follower that clients trouble. */
  readonly follower: Member;
  /** The follower that faults take away for a whole wave. */
  readonly spare: Member;
}

/** One run of a trouble: its parameters, its target and its connections. */
export class Scene {
  /** What was drawn from the seed, for the report. */
  readonly parameters: string[] = [];
  #target: Member | null = null;
  #user: string | null = null;
  #isClosed = false;
  readonly #closers: (() => void)[] = [];
  readonly #repairs: (() => Promise<void>)[] = [];

  constructor(
    readonly stage: Stage,
    readonly random: SeededRandom,
  ) {}

  /** The member that the clients of this trouble connect to. */
  get target(): Member {
    return (this.#target ??= this.stage[this.pick('target', ['leader', 'follower'])]);
  }

  between(name: string, low: number, high: number): number {
    const value = this.random.between(low, high);
    this.parameters.push(`${name}=${value}`);
    return value;
  }

  pick<const T extends string | number | boolean>(name: string, choices: readonly T[]): T {
    const value = this.random.pick(choices);
    this.parameters.push(`${name}=${value}`);
    return value;
  }

  /** A valid token of a hostile user for the target. Empty without users. */
  logIn(): Promise<string> {
    return this.stage.honest.logIn(this.target, (this.#user ??= this.pick('user', HOSTILE_USERS)));
  }

  /** Opens gRPC connections to the target. Waits for a target that restarts. */
  connections(count: number, port = this.target.port): Promise<GrpcConnection[]> {
    const open = async (): Promise<GrpcConnection> => {
      const connection = await GrpcConnection.open(HOST, port);
      this.#closeLater(() => connection.close());
      return connection;
    };
    const { verdict } = this.stage;
    const what = `connecting to ${this.target.name}`;
    return Promise.all(
      times(count, () => verdict.eventually('the honest client is served', what, open)),
    );
  }

  /** Opens a connection to the target and sends these bytes. It reads nothing until `resume`. */
  send(parts: readonly (Buffer | string)[], port = this.target.port): Socket {
    const socket = connect(port, HOST);
    // The member may reset the connection of a hostile client.
    socket.on('error', () => undefined);
    this.#closeLater(() => socket.destroy());
    for (const part of parts) socket.write(part);
    return socket;
  }

  /** Sends a JSON request to the target. Pass the result to `responseTo`. */
  post(path: string, body: object, token: string): ClientRequest {
    const request = sendHttp(this.target.port, path, body, token);
    this.#closeLater(() => request.destroy());
    return request;
  }

  /** Waits a while for requests that may fail, or may never end. */
  async waitFor(requests: readonly Promise<unknown>[]): Promise<void> {
    let isDone = false;
    void Promise.allSettled(requests).then(() => (isDone = true));
    await this.stage.verdict.wait(HOSTILE_WAIT_MS, () => isDone);
  }

  /** Waits a while for the member to take what was sent. */
  async waitUntilSent(sockets: readonly Socket[]): Promise<void> {
    await this.waitFor(
      sockets.map((socket) => new Promise((resolve) => socket.write('', resolve))),
    );
  }

  /** Registers what ends a fault after the wave. */
  repairLater(repair: () => Promise<void>): void {
    this.#repairs.push(repair);
  }

  async repair(): Promise<void> {
    for (const repair of this.#repairs.splice(0)) await repair();
  }

  close(): void {
    this.#isClosed = true;
    for (const close of this.#closers.splice(0)) close();
  }

  #closeLater(close: () => void): void {
    this.#closers.push(close);
    if (this.#isClosed) this.close();
  }
}
