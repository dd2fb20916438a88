import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { CallError } from '../cluster/harness.js';
import { auth, messages, type Method, methods } from '../wire/etcd-messages.js';
import { framed, GrpcConnection } from '../wire/grpc-connection.js';
import { type Decoded, encode, type Fields } from '../wire/protobuf.js';
import type { Ledger } from './ledger.js';
import { MAX_TXN_OPS, type Member } from './members.js';
import {
  base64,
  below,
  callAt,
  HOST,
  httpAt,
  metadataOf,
  MIB,
  NO_SPACE,
  times,
  WATCH_PATH,
} from './requests.js';
import type { Verdict } from './verdict.js';

const PASSWORD = 'the right password';
/** The user whose password is guessed. */
export const VICTIM = 'victim';
/** The users of the troubles. They have all permissions. */
export const HOSTILE_USERS = ['mallory', 'trudy'] as const;
/** More memory than most hostile connections hold, and less than a fair part of the budget. */
const WATCHES = 2_000;
/** Without users, only its address distinguishes the honest client. */
const OTHER_HOST = '127.0.0.2';
const PAUSE_MS = 200;
/** A large request that stores nothing. */
const LARGE_COMPARISON = {
  compare: [{ key: base64('none'), target: 'VALUE', value: base64(Buffer.alloc(MIB)) }],
};

/**
 * A client that behaves well: it makes one request at a time to each member, reads the response,
 * and repeats a request that fails. Each request has a new connection, so it counts as a new
 * client.
 */
export class HonestClient {
  /** Requests that succeeded, and attempts that failed. */
  readonly counts = { served: 0, repeated: 0 };
  /** Whether the current troubles are a reason for the alarm NOSPACE. */
  expectsAlarm = false;
  #hasUsers = false;
  readonly #tokens = new Map<Member, string>();

  constructor(
    private readonly members: readonly Member[],
    private readonly ledger: Ledger,
    private readonly verdict: Verdict,
  ) {}

  async enableUsers(): Promise<void> {
    const exists = /already exists/;
    for (const name of ['root', VICTIM, ...HOSTILE_USERS]) {
      await this.call(auth.userAdd, { name, password: PASSWORD }, exists);
    }
    await this.call(auth.roleAdd, { name: 'root' }, exists);
    for (const user of ['root', ...HOSTILE_USERS]) {
      await this.call(auth.userGrantRole, { user, role: 'root' });
    }
    await this.call(auth.enable, {}, /user name is empty/);
    this.#hasUsers = true;
  }

  /** A new token for this member. Empty without users. */
  logIn(member: Member, user = 'root'): Promise<string> {
    return this.#insist(`login at ${member.name}`, () => this.#logIn(member, user));
  }

  /**
   * Opens many watches on one connection, as an API server of Kubernetes does.
   *
   * @returns closes them. If they have ended before, the storm fails
   */
  async watch(member: Member): Promise<() => void> {
    const metadata = metadataOf(await this.logIn(member));
    const connection = await this.#insist(`connecting to ${member.name}`, () =>
      GrpcConnection.open(HOST, member.port, this.#hasUsers ? HOST : OTHER_HOST),
    );
    const create = (index: number): Buffer =>
      framed(encode(messages.WatchRequest, { create_request: { key: `watched/${index}` } }));
    let isClosed = false;
    const onEnd = ({ message }: { message: string }): void => {
      if (isClosed || !member.isOnDuty) return;
      this.verdict.report('the honest client keeps its watches', `${member.name}: ${message}`);
    };
    connection.start(WATCH_PATH, Buffer.concat(times(WATCHES, create)), onEnd, metadata, true);
    await this.verdict.eventually('the honest client is served', 'watching', async () => {
      const watches = (await member.metrics()).get('etcd_debugging_mvcc_watcher_total') ?? 0;
      assert.ok(watches >= WATCHES, `${member.name} has ${watches} watches`);
    });
    return () => {
      isClosed = true;
      connection.close();
    };
  }

  /** Calls any member. Resolves to null if the error matches `expected`. */
  call(method: Method, fields: Fields, expected?: RegExp): Promise<Decoded | null> {
    return this.#insist(method.path, async () => {
      const member = this.members.find(({ isOnDuty }) => isOnDuty) as Member;
      try {
        return await this.#withToken(member, (token) => callAt(member.port, method, fields, token));
      } catch (error) {
        if (error instanceof CallError && expected?.test(error.message)) return null;
        throw error;
      }
    });
  }

  /** Writes the keys 0 to `count` - 1 in a folder. Stops early if the error matches `expected`. */
  async fill(folder: string, count: number, value: Buffer, expected?: RegExp): Promise<void> {
    const batch = Math.max(1, Math.min(MAX_TXN_OPS, Math.floor(MIB / value.length)));
    for (let first = 0; first < count; first += batch) {
      const put = (index: number) => ({ request_put: { key: `${folder}${first + index}`, value } });
      const success = times(Math.min(batch, count - first), put);
      if ((await this.call(methods.txn, { success }, expected)) === null) return;
    }
  }

  async revision(): Promise<bigint> {
    const response = await this.call(methods.range, { key: 'none' });
    return (response?.['header'] as Decoded)['revision'] as bigint;
  }

  async compact(): Promise<void> {
    await this.call(methods.compact, { revision: await this.revision() }, /has been compacted/);
  }

  async deleteAndCompact(folder: string): Promise<void> {
    await this.call(methods.deleteRange, below(folder));
    await this.compact();
  }

  /** The keys in a folder, as this member has them. */
  async keysIn(folder: string, member: Member): Promise<Set<string>> {
    const fields = { ...below(folder), keys_only: true };
    const { kvs = [] } = await this.#insist(`list at ${member.name}`, () =>
      this.#withToken(member, (token) => callAt(member.port, methods.range, fields, token)),
    );
    return new Set((kvs as Decoded[]).map(({ key }) => (key as Buffer).toString()));
  }

  /** Writes and reads at each member until `isDone`. */
  async work(isDone: () => boolean): Promise<void> {
    const workAt = async (member: Member): Promise<void> => {
      while (!isDone()) {
        await this.#writeAndRead(member);
        await sleep(PAUSE_MS);
      }
    };
    await Promise.all(this.members.map(workAt));
  }

  /** Uses everything once at each member: a new token, gRPC, a large JSON request, the metrics. */
  async useEverything(): Promise<void> {
    const useAt = async (member: Member): Promise<void> => {
      this.#tokens.delete(member);
      await this.#writeAndRead(member);
      await this.#request(member, 'JSON request of 1 MiB', (token) =>
        httpAt(member.port, '/v3/kv/txn', LARGE_COMPARISON, token),
      );
      await this.#request(member, '/metrics', () => member.metrics());
    };
    await Promise.all(this.members.map(useAt));
  }

  async #writeAndRead(member: Member): Promise<void> {
    const { port } = member;
    await this.#request(member, 'gRPC put and range', (token) =>
      this.ledger
        .write('honest', (key) => callAt(port, methods.put, { key }, token).then(() => key))
        .then(async (key) => {
          const { count } = await callAt(port, methods.range, { key }, token);
          if (count !== 1n) {
            this.verdict.report('an acknowledged write is applied', `${member.name} lacks ${key}`);
          }
        }),
    );
    await this.#request(member, 'JSON put', (token) =>
      this.ledger.write('honest', (key) => httpAt(port, '/v3/kv/put', { key: base64(key) }, token)),
    );
  }

  /** Repeats a request until it succeeds, or until a fault takes the member away. */
  #request(member: Member, what: string, send: (token: string) => Promise<unknown>): Promise<void> {
    return this.#insist(`${what} at ${member.name}`, async () => {
      if (member.isOnDuty) await this.#withToken(member, send);
    });
  }

  #insist<T>(what: string, attempt: () => Promise<T>): Promise<T> {
    return this.verdict.eventually('the honest client is served', what, async () => {
      try {
        const result = await attempt();
        this.counts.served++;
        return result;
      } catch (error) {
        this.counts.repeated++;
        if ((error as Error).message === NO_SPACE && !this.expectsAlarm) {
          const evidence = `${what}: "${NO_SPACE}", although the data are far below the quota`;
          this.verdict.report('files stay within their limit', evidence);
        }
        throw error;
      }
    });
  }

  async #withToken<T>(member: Member, send: (token: string) => Promise<T>): Promise<T> {
    const token = this.#tokens.get(member) || (await this.#logIn(member));
    this.#tokens.set(member, token);
    try {
      return await send(token);
    } catch (error) {
      // A member that restarts may forget the token.
      this.#tokens.delete(member);
      throw error;
    }
  }

  async #logIn({ port }: Member, name = 'root'): Promise<string> {
    if (!this.#hasUsers) return '';
    const { token } = await callAt(port, auth.authenticate, { name, password: PASSWORD });
    assert.ok(typeof token === 'string', 'the response has no token');
    return token;
  }
}
