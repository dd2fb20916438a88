import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { auth, type Method, methods } from '../../support/wire/etcd-messages.js';
import { framed, GrpcConnection, type Reply } from '../../support/wire/grpc-connection.js';
import { type Decoded, encode, type Fields } from '../../support/wire/protobuf.js';
import { callOnce } from '../cluster/harness.js';
import { Ledger, LEDGER_FOLDER } from './ledger.js';
import { MAX_TXN_OPS, type Member, WATCHERS } from './members.js';
import {
  ATTEMPT_MS,
  base64,
  below,
  HOST,
  httpAt,
  joined,
  metadataOf,
  MIB,
  NO_SPACE,
  times,
} from './requests.js';
import type { Verdict } from './verdict.js';

const PASSWORD = 'the right password';
/** The user whose password is guessed. */
export const VICTIM = 'victim';
/** The users of the troubles. They have all permissions. */
export const HOSTILE_USERS = ['mallory', 'trudy'];
/** More memory than most hostile connections hold, and less than a fair part of the budget. */
const WATCHES = 2_000;
/** Without users, only its address distinguishes the honest client. */
const OTHER_HOST = '127.0.0.2';
const INTERVAL_MS = 200;
/** A large request that stores nothing. */
const LARGE_COMPARISON = {
  compare: [{ key: base64('none'), target: 'VALUE', value: base64(Buffer.alloc(MIB)) }],
};

const callAt = ({ port }: Member, method: Method, fields: Fields, token = '') =>
  callOnce(port, method, fields, ATTEMPT_MS, metadataOf(token));

/**
 * A client that behaves well: it makes one request at a time to each member, reads the response,
 * and repeats a request that fails. Each request has a new connection, so it counts as a new
 * client.
 */
export class HonestClient {
  readonly ledger = new Ledger();
  /** Whether the current troubles are a reason for the alarm NOSPACE. */
  expectsAlarm = false;
  #hasUsers = false;
  readonly #tokens = new Map<Member, string>();

  constructor(
    private readonly members: readonly Member[],
    private readonly verdict: Verdict,
  ) {}

  async enableUsers(): Promise<void> {
    for (const name of ['root', VICTIM, ...HOSTILE_USERS]) {
      await this.call(auth.userAdd, { name, password: PASSWORD }, 'already exists');
    }
    await this.call(auth.roleAdd, { name: 'root' }, 'already exists');
    for (const user of ['root', ...HOSTILE_USERS]) {
      await this.call(auth.userGrantRole, { user, role: 'root' });
    }
    await this.call(auth.enable, {}, 'user name is empty');
    this.#hasUsers = true;
  }

  /** A new token for this member. Empty without users. */
  logIn(member: Member, user = 'root'): Promise<string> {
    return this.verdict.eventually(`login at ${member.name}`, () => this.#logIn(member, user));
  }

  /**
   * Opens many watches on one connection, as an API server of Kubernetes does. The storm fails if
   * they end before `signal` closes them.
   */
  async watch(member: Member, signal: AbortSignal): Promise<void> {
    const metadata = metadataOf(await this.logIn(member));
    const localAddress = this.#hasUsers ? HOST : OTHER_HOST;
    const socket = connect({ host: HOST, port: member.port, localAddress, signal });
    const watches = joined(WATCHES, (index) =>
      framed(encode(methods.watch.request, { create_request: { key: `watched/${index}` } })),
    );
    const onEnd = ({ message }: Reply) => {
      if (signal.aborted || !member.isOnDuty) return;
      this.verdict.report('the honest client keeps its watches', `${member.name}: ${message}`);
    };
    new GrpcConnection(socket, HOST).start(methods.watch.path, watches, onEnd, metadata, true);
    await this.verdict.eventually(`watches at ${member.name}`, async () => {
      assert.ok((await member.metrics())(WATCHERS) >= WATCHES, 'some are missing');
    });
  }

  /** Calls any member. Resolves to an empty response if the error contains `expected`. */
  call(method: Method, fields: Fields, expected?: string): Promise<Decoded> {
    return this.verdict.eventually(method.path, async () => {
      const member = this.members.find(({ isOnDuty }) => isOnDuty)!;
      try {
        return await this.#attempt(member, (token) => callAt(member, method, fields, token));
      } catch (error) {
        if (expected && String(error).includes(expected)) return {};
        throw error;
      }
    });
  }

  /** Writes the keys 0 to `count` - 1 in a folder. */
  async fill(folder: string, count: number, valueBytes: number): Promise<void> {
    const value = Buffer.alloc(valueBytes, 'v');
    const puts = times(count, (index) => ({ request_put: { key: `${folder}${index}`, value } }));
    const batch = Math.min(MAX_TXN_OPS, Math.floor(MIB / valueBytes));
    while (puts.length > 0) await this.call(methods.txn, { success: puts.splice(0, batch) });
  }

  async revision(): Promise<bigint> {
    const { header } = await this.call(methods.range, { key: 'none' });
    return (header as { revision: bigint }).revision;
  }

  /** Deletes the keys in `range`, if there is one, and then all old revisions. */
  async compact(range?: Fields): Promise<void> {
    if (range) await this.call(methods.deleteRange, range);
    await this.call(methods.compact, { revision: await this.revision() }, 'has been compacted');
  }

  /** Writes and reads at a member until `signal` aborts. */
  async work(member: Member, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#writeAndRead(member);
      await sleep(INTERVAL_MS);
    }
  }

  /** Uses everything once: a new token, gRPC, a large JSON request, the metrics. */
  async useEverything(member: Member): Promise<void> {
    this.#tokens.delete(member);
    await this.#writeAndRead(member);
    await this.#request(member, 'JSON request of 1 MiB', (token) =>
      httpAt(member.port, '/v3/kv/txn', LARGE_COMPARISON, token),
    );
    await this.#request(member, '/metrics', () => member.metrics());
  }

  /** Compares the ledger with the keys that this member has. */
  checkLedger(member: Member): Promise<void> {
    return this.#request(member, 'list of all writes', async (token) => {
      const range = { ...below(LEDGER_FOLDER), keys_only: true };
      const { kvs } = await callAt(member, methods.range, range, token);
      this.ledger.check(
        this.verdict,
        new Set((kvs as { key: Buffer }[]).map(({ key }) => String(key))),
      );
    });
  }

  async #writeAndRead(member: Member): Promise<void> {
    await this.#request(member, 'gRPC put and range', async (token) => {
      const key = await this.ledger.write('honest', (key) =>
        callAt(member, methods.put, { key }, token),
      );
      const { count } = await callAt(member, methods.range, { key }, token);
      if (count !== 1n) {
        this.verdict.report('an acknowledged write is applied', `${member.name} lacks ${key}`);
      }
    });
    await this.#request(member, 'JSON put', (token) =>
      this.ledger.write('honest', (key) =>
        httpAt(member.port, '/v3/kv/put', { key: base64(key) }, token),
      ),
    );
  }

  /** Repeats a request until it succeeds, or until a fault makes the member unavailable. */
  #request(member: Member, what: string, send: (token: string) => Promise<unknown>): Promise<void> {
    return this.verdict.eventually(`${what} at ${member.name}`, async () => {
      if (member.isOnDuty) await this.#attempt(member, send);
    });
  }

  async #attempt<T>(member: Member, send: (token: string) => Promise<T>): Promise<T> {
    const token = this.#tokens.get(member) || (await this.#logIn(member, 'root'));
    this.#tokens.set(member, token);
    try {
      return await send(token);
    } catch (error) {
      // A member that restarts may forget the token.
      this.#tokens.delete(member);
      if (String(error).includes(NO_SPACE) && !this.expectsAlarm) {
        this.verdict.report('files stay within their limit', 'NOSPACE far below the quota');
      }
      throw error;
    }
  }

  async #logIn(member: Member, name: string): Promise<string> {
    if (!this.#hasUsers) return '';
    const { token } = await callAt(member, auth.authenticate, { name, password: PASSWORD });
    return token as string;
  }
}
