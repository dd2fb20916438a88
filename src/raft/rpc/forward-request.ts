import type { ForwardedRequest, ForwardedResponse } from '../messages.js';
import type { Raft } from '../raft.js';

/**
 * Sends a request to the leader. Resolves to undefined if no other member is known to be the
 * leader, or if there is no response.
 */
export async function forwardRequest(
  raft: Raft,
  request: ForwardedRequest['request'],
): Promise<ForwardedResponse['response']> {
  const { leaderId } = raft;
  if (leaderId === null || leaderId === raft.id || raft.stopped) return undefined;
  const args: ForwardedRequest = { term: raft.currentTerm, originId: raft.id, request };
  const reply = await raft.replyInTerm(raft.ports.transport.forwardRequest(leaderId, args));
  if (reply && !raft.stopped) raft.observeTerm(reply.term);
  return reply?.response;
}

/**
 * Receiver: returns a response only if this member is the leader in the request's term. Leadership
 * is checked both before and after the response is computed.
 */
export async function answerForwardRequest(
  raft: Raft,
  args: ForwardedRequest,
): Promise<ForwardedResponse | null> {
  const isLeader = () => raft.role === 'leader' && raft.currentTerm === args.term;
  const response = isLeader() ? await raft.ports.onForwardedRequest?.(args.request) : undefined;
  if (raft.stopped) return null;
  return { term: raft.currentTerm, response: isLeader() ? response : undefined };
}
