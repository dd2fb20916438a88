import { formatId } from '../lib/ids.js';
import { emitProcessWarning, type Logger } from '../lib/logger.js';
import { AuthService, KVService, type ResponseHeader } from '../rpc/generated/etcdserverpb.js';
import type { Channel } from './channel.js';
import { ClientError, toClientError } from './errors.js';

export const NO_HEADER: ResponseHeader = { clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };

/** The timeout for each request of a check. It is longer than an election. */
const CHECK_MS = 3_000;

export const OUTDATED =
  'this endpoint lacks data that the client has seen; ' +
  'if the cluster with that data is gone permanently, restart the application';
const SPLIT = 'the endpoints belong to different clusters, so the client avoids one of them';
const LEADERLESS =
  'the client waits for the cluster whose data it has seen, which has no leader, and avoids ' +
  'another one; if the first is obsolete, stop its members';
const WENT_BACK = 'the client continues with data that is older than what it has seen';
const ADVICE = 'run `raftkv status` with the same endpoints';

/** The check of one connection. */
interface Check {
  readonly session: object;
  /** Undefined once the check has passed. */
  result?: Promise<void> | undefined;
}

/**
 * Keeps a client with the data that it has seen. An endpoint is outdated if it lacks that data
 * while another endpoint has it, such as a member that has started a second cluster on an empty
 * disk. If no endpoint has the data, the cluster was restored or created anew, and the client
 * continues with the data that it finds.
 *
 * A member cannot lose its data and keep its connections. So the client checks each connection
 * before it uses it, and the calls themselves cost no further request. Only linearizable reads
 * count against an endpoint, so a member that merely lags behind is never outdated.
 */
export class SeenData {
  #latest = NO_HEADER;
  readonly #checks = new Map<Channel, Check>();
  readonly #knownSessions = new WeakSet<object>();
  /** For each outdated endpoint, the connection to which the verdict applies. */
  readonly #outdated = new Map<Channel, object>();
  readonly #warned = new Set<string>();

  /**
   * @param onOutdated called with the error for the streams of an endpoint that is outdated
   * @param logger default: process warnings
   */
  constructor(
    private readonly channels: readonly Channel[],
    private readonly onOutdated: (channel: Channel, error: ClientError) => void,
    private readonly logger: Logger | undefined,
  ) {}

  isOutdated(channel: Channel): boolean {
    return this.#outdated.has(channel) && this.#outdated.get(channel) === channel.session;
  }

  /** Called for each response of a member that has a leader. */
  record(header: ResponseHeader): void {
    // Some responses have no revision, and a proxy may omit the cluster ID.
    if (header.revision === 0 || header.clusterId === 0n) return;
    if (has(header, this.#latest)) this.#latest = header;
    if (header.clusterId === this.#latest.clusterId) return;
    // A proxy has switched to another cluster, or a restore has changed the ID.
    if (this.channels.length === 1) this.#startOver(this.channels[0] as Channel, header);
    else this.#checks.clear();
  }

  /** Has the endpoint checked again. A proxy keeps its connection when its member is replaced. */
  doubt(channel: Channel): void {
    this.#checks.delete(channel);
  }

  /**
   * Returns undefined if the endpoint can be used at once. Otherwise it returns a promise that
   * rejects with a retryable error if the endpoint is outdated or cannot serve.
   */
  check(channel: Channel): Promise<void> | undefined {
    if (this.channels.length === 1 || this.#latest === NO_HEADER) return undefined;
    const { session } = channel;
    const known = this.#checks.get(channel);
    if (!session || known?.session === session) return known?.result;
    const check: Check = { session };
    this.#checks.set(channel, check);
    check.result = this.#judge(channel, session).then(
      () => (check.result = undefined),
      (thrown: unknown) => {
        this.doubt(channel);
        throw toClientError(thrown, channel.endpoint);
      },
    );
    return check.result;
  }

  async #judge(channel: Channel, session: object): Promise<void> {
    const seen = this.#latest;
    let own = await readLocalHeader(channel);
    if (own === NO_HEADER) return;
    if (!has(own, seen)) own = await readHeader(channel);
    if (has(own, seen)) {
      this.record(own);
      // The endpoints that have passed so far may lack the data that a new connection shows.
      if (own.revision > seen.revision && !this.#knownSessions.has(session)) this.#checks.clear();
      this.#knownSessions.add(session);
      return;
    }

    const error = new ClientError('CLIENT_UNAVAILABLE', OUTDATED, {
      endpoint: channel.endpoint,
      retryable: true,
    });
    const other = await this.#findServing(seen, channel);
    if (!other) {
      if (own.revision < seen.revision && (await this.#isHeldByHalf(seen))) {
        this.#warn(LEADERLESS, [describe(channel, own)]);
        throw error;
      }
      // A member with the data has answered meanwhile, so the check must be repeated.
      if (this.#latest !== seen) throw error;
      return this.#startOver(channel, own);
    }
    // Read again, because a new cluster may have reached the old revision in the meantime.
    if (has(await readHeader(channel), other.header) || this.isOutdated(other.channel)) return;
    this.#outdated.set(channel, session);
    this.#warn(SPLIT, [describe(channel, own), describe(other.channel, other.header)]);
    this.onOutdated(channel, error);
    throw error;
  }

  /** Returns an endpoint that has the data and a leader, or null. */
  #findServing(seen: ResponseHeader, except: Channel) {
    const others = this.channels.filter((other) => other !== except && !this.isOutdated(other));
    const asked = others.map(async (channel) => {
      const header = await readHeader(channel);
      if (!has(header, seen)) throw new Error(OUTDATED);
      return { channel, header };
    });
    return Promise.any(asked).catch(() => null);
  }

  /**
   * Whether at least half of the endpoints that answer have the data, even without a leader. The
   * client then waits for their cluster. A machine that a rebuilt cluster has left behind does not
   * hold it up once more new members than old ones answer.
   */
  async #isHeldByHalf(seen: ResponseHeader): Promise<boolean> {
    const asked = this.channels.map((channel) => readLocalHeader(channel).catch(() => NO_HEADER));
    const headers = (await Promise.all(asked)).filter((header) => header !== NO_HEADER);
    return headers.filter((header) => has(header, seen)).length * 2 >= headers.length;
  }

  #startOver(channel: Channel, own: ResponseHeader): void {
    // A restore or a repair raises the revision, and is no reason for a warning.
    if (own.revision < this.#latest.revision) this.#warn(WENT_BACK, [describe(channel, own)]);
    this.#latest = own;
    this.#checks.clear();
    this.#outdated.clear();
  }

  /** Warns once of each problem. */
  #warn(problem: string, clusters: readonly string[]): void {
    if (this.#warned.has(problem)) return;
    this.#warned.add(problem);
    if (this.logger) this.logger.warn({ clusters }, `${problem}; ${ADVICE}`);
    else emitProcessWarning(`${problem} (${clusters.join(', ')}); ${ADVICE}`, 'RAFTKV_CLIENT');
  }
}

/** Whether `header` is from the same cluster as `seen`, and from no earlier revision or term. */
function has(header: ResponseHeader, seen: ResponseHeader): boolean {
  const isSameCluster = header.clusterId === seen.clusterId || seen === NO_HEADER;
  return isSameCluster && header.revision >= seen.revision && header.raftTerm >= seen.raftTerm;
}

function describe({ endpoint }: Channel, { clusterId, revision }: ResponseHeader): string {
  return `${endpoint} has revision ${revision} of cluster ${formatId(clusterId)}`;
}

/** Returns the header of a member that has applied all that its cluster has committed. */
async function readHeader(channel: Channel): Promise<ResponseHeader> {
  // This method waits for the majority. If etcd wants a login for it, it says so only afterwards.
  await ask(channel, AuthService.AuthStatus.path, true);
  return readLocalHeader(channel);
}

/** Sends an empty transaction, which needs neither a login nor a leader. */
async function readLocalHeader(channel: Channel): Promise<ResponseHeader> {
  const bytes = await ask(channel, KVService.Txn.path, false);
  return (bytes && KVService.Txn.response.decode(bytes).header) ?? NO_HEADER;
}

/** Sends an empty request. A server that always refuses it must remain usable. */
async function ask(channel: Channel, path: string, requireLeader: boolean) {
  try {
    await channel.ready(CHECK_MS);
    return await channel.unary({ path, timeoutMs: CHECK_MS, requireLeader }, Buffer.alloc(0));
  } catch (thrown) {
    const { code, retryable } = toClientError(thrown, channel.endpoint);
    if (code !== 'CLIENT_REJECTED' || retryable) throw thrown;
    return undefined;
  }
}
