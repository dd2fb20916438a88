import { CallError } from '../http2/client.js';
import { asError } from '../lib/errors.js';
import { type AdmitArgs, JoinService, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { CallContext, CallStatus, UnaryHandler } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import type { PeerSecurity } from './dial.js';
import { callOnce, describeCluster } from './transport.js';

/* The client and the server of the service in proto/join.proto. */

/** Longer than a membership change takes with the default timeouts. */
export const ADMIT_TIMEOUT_MS = 10_000;
/**
 * The error with which a process without data answers DescribeCluster. All releases use this text.
 */
export const NO_CLUSTER_YET = 'this member does not know its cluster yet';

/** The server side of the Join service, which a replica implements. */
export interface JoinHandler {
  describe(): Replica;
  /** Adds the calling replica to the cluster. Rejects with the reason if that fails. */
  admit(args: AdmitArgs): Promise<ClusterDescription>;
}

/** Returns why the caller cannot be the replica with these peer URLs, or null. */
export type ReplicaCheck = (call: CallContext, peerURLs: readonly string[]) => CallStatus | null;

export function joinMethods(
  handler: JoinHandler,
  check: ReplicaCheck,
): [path: string, handler: UnaryHandler][] {
  const { DescribeReplica, Admit } = JoinService;
  const describe: UnaryHandler = (_request, _call, reply) =>
    reply(null, DescribeReplica.response.encode(handler.describe()));
  const admit: UnaryHandler = (request, call, reply) => {
    const args = Admit.request.decode(request);
    const refusal = check(call, args.peerURLs);
    if (refusal) return reply(refusal);
    handler.admit(args).then(
      (cluster) => reply(null, Admit.response.encode(cluster)),
      (thrown: unknown) => reply({ code: Status.UNAVAILABLE, message: asError(thrown).message }),
    );
  };
  return [
    [DescribeReplica.path, describe],
    [Admit.path, admit],
  ];
}

/** Rejects with the reason if there is no valid response. */
async function describeReplica(
  url: string,
  security: PeerSecurity,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Replica> {
  const { path, request, response } = JoinService.DescribeReplica;
  const call = { path, request: request.encode({}), timeoutMs };
  const replica = response.decode(await callOnce(url, security, call, signal));
  if (replica.id === 0n || replica.peerURLs.length === 0) {
    throw new Error('the response has no id or no peer URL');
  }
  return replica;
}

/** Describes a member that has data. This works even if the member lacks the Join service. */
async function describeMember(...call: Parameters<typeof describeCluster>): Promise<Replica> {
  const cluster = await describeCluster(...call);
  const own = cluster.members.find(({ id }) => id === cluster.memberId);
  if (own === undefined) throw new Error('it does not belong to the cluster that it describes');
  return Replica.decode(Replica.encode({ id: own.id, peerURLs: own.peerURLs, cluster }));
}

/**
 * Asks a replica to describe itself. While a static cluster migrates to `--join`, some of its
 * members lack the Join service.
 */
export function askReplica(...call: Parameters<typeof describeReplica>): Promise<Replica> {
  return describeReplica(...call).catch((thrown: unknown) => {
    if (!(thrown instanceof CallError) || thrown.code !== Status.UNIMPLEMENTED) throw thrown;
    return describeMember(...call);
  });
}

/**
 * Asks a member of a static cluster to describe itself. Such a member offers the Join service only
 * while it has no data.
 */
export function askStaticMember(...call: Parameters<typeof describeReplica>): Promise<Replica> {
  return describeMember(...call).catch((thrown: unknown) => {
    if (asError(thrown).message !== NO_CLUSTER_YET) throw thrown;
    return describeReplica(...call).catch(() => Promise.reject(asError(thrown)));
  });
}

/** Rejects with the reason if the member at `url` has not added the replica. */
export async function requestAdmission(
  url: string,
  security: PeerSecurity,
  args: AdmitArgs,
  signal: AbortSignal,
): Promise<ClusterDescription> {
  const { path, request, response } = JoinService.Admit;
  const call = { path, request: request.encode(args), timeoutMs: ADMIT_TIMEOUT_MS };
  return response.decode(await callOnce(url, security, call, signal));
}
