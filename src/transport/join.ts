import { asError } from '../lib/errors.js';
import { type AdmitArgs, JoinService, type Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { CallContext, CallStatus, UnaryHandler } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import type { PeerSecurity } from './dial.js';
import { callOnce } from './transport.js';

/* Both ends of the service in proto/join.proto. */

export const DESCRIBE_TIMEOUT_MS = 2_000;
/** Longer than a membership change takes with the default timeouts. */
export const ADMIT_TIMEOUT_MS = 10_000;

/** How a replica answers. */
export interface JoinHandler {
  describe(): Replica;
  /** Rejects with the reason. */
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
export async function describeReplica(
  url: string,
  security: PeerSecurity,
  signal: AbortSignal,
): Promise<Replica> {
  const { path, request, response } = JoinService.DescribeReplica;
  const call = { path, request: request.encode({}), timeoutMs: DESCRIBE_TIMEOUT_MS };
  const replica = response.decode(await callOnce(url, security, call, signal));
  if (replica.id === 0n || replica.peerURLs.length === 0) {
    throw new Error('the response has no id or no peer URL');
  }
  return replica;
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
