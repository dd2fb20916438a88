import { CallError, GrpcClient } from '../http2/client.js';
import { asError } from '../lib/errors.js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { onAbort } from '../lib/on-abort.js';
import { type AdmitArgs, JoinService, Replica } from '../rpc/generated/raftkv.join.js';
import { type ClusterDescription, RaftService } from '../rpc/generated/raftkv.raft.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import { ProtocolText, Status } from '../rpc/status.js';
import { dial, type PeerSecurity } from './dial.js';

/*
 * The calls that a process makes without identifying itself as a member (proto/join.proto). Each
 * call opens its own connection, and rejects with the reason if it gets no valid response.
 */

/**
 * The timeout of an Admit call. It leaves enough time for a membership change in a cluster that
 * uses the default timeouts.
 */
export const ADMIT_TIMEOUT_MS = 10_000;

/** The server side of the Join service, which a replica implements. */
export interface JoinHandler {
  describe(): Replica;
  /** Adds the calling replica to the cluster. Rejects with the reason if that fails. */
  admit(args: AdmitArgs): Promise<ClusterDescription>;
}

export interface PeerCall extends PeerSecurity {
  readonly url: string;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/**
 * Asks a replica to describe itself. Falls back to DescribeCluster if the replica does not offer
 * the Join service. This happens while a static cluster migrates to `--join`, because some of its
 * members still run without that flag.
 */
export function askReplica(call: PeerCall): Promise<Replica> {
  return describeReplica(call).catch((thrown: unknown) => {
    if (!(thrown instanceof CallError) || thrown.code !== Status.UNIMPLEMENTED) throw thrown;
    return describeMember(call);
  });
}

/**
 * Asks a member of a static cluster to describe itself. If the member has data, it answers
 * DescribeCluster. Otherwise this function falls back to the Join service.
 */
export function askStaticMember(call: PeerCall): Promise<Replica> {
  return describeMember(call).catch((thrown: unknown) => {
    if (asError(thrown).message !== ProtocolText.noClusterYet) throw thrown;
    return describeReplica(call).catch(() => Promise.reject(asError(thrown)));
  });
}

/** Asks a member to add this replica. */
export function requestAdmission(call: PeerCall, args: AdmitArgs): Promise<ClusterDescription> {
  return callOnce(call, JoinService.Admit, args);
}

/** Asks a member which cluster it belongs to. */
export async function describeCluster(call: PeerCall): Promise<ClusterDescription> {
  const cluster = await callOnce(call, RaftService.DescribeCluster, {});
  if (cluster.members.some(({ id }) => id === 0n)) {
    throw new Error('the response names a member with id 0');
  }
  return cluster;
}

/**
 * Asks a member that has data to describe itself. This uses DescribeCluster, so it works even if
 * the member does not offer the Join service.
 */
async function describeMember(call: PeerCall): Promise<Replica> {
  const cluster = await describeCluster(call);
  const own = cluster.members.find(({ id }) => id === cluster.memberId);
  if (own === undefined) throw new Error('it does not belong to the cluster that it describes');
  return Replica.decode(Replica.encode({ id: own.id, peerURLs: own.peerURLs, cluster }));
}

async function describeReplica(call: PeerCall): Promise<Replica> {
  const replica = await callOnce(call, JoinService.DescribeReplica, {});
  if (replica.id === 0n || replica.peerURLs.length === 0) {
    throw new Error('the response lacks an id or a peer URL');
  }
  return replica;
}

async function callOnce<Request, Response>(
  { url, timeoutMs, signal, ...security }: PeerCall,
  { path, request, response }: Method<Request, Response>,
  args: Input<Request>,
): Promise<Response> {
  const client = new GrpcClient({
    dial: (closing) => dial(url, security, closing),
    maxMessageBytes: MAX_MESSAGE_BYTES,
  });
  const removeListener = signal && onAbort(signal, () => client.close());
  try {
    return response.decode(await client.call(path, request.encode(args), timeoutMs));
  } finally {
    removeListener?.();
    client.close();
  }
}
