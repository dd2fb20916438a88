import { createHash } from 'node:crypto';
import type { Logger } from '../../lib/logger.js';
import type { MemberApi, MemberChange, MemberRecord } from '../../member/api.js';
import {
  ClusterService,
  MemberAddResponse,
  MemberListResponse,
} from '../../rpc/generated/etcdserverpb.js';
import type { CallContext, ServiceTable } from '../../rpc/handlers.js';
import { BAD_MEMBER_URLS, StatusError } from '../errors.js';
import { type ResponseEncoder, unary } from './handler.js';

/**
 * etcdserverpb.Cluster. As in etcd, the response headers of this service have no revision.
 *
 * @param unixSeconds returns the current time, which is used to compute the id of a new member
 */
export function clusterService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  unixSeconds: () => number,
): ServiceTable {
  const change = async (wanted: MemberChange, call: CallContext): Promise<Buffer> =>
    encoder.encode(0, encodeMembers(await member.membership.change(wanted, call)));

  return {
    unary: new Map([
      unary(ClusterService.MemberList, logger, async ({ linearizable }, call) => {
        if (linearizable) await member.linearizableRead(call);
        return encoder.encode(0, encodeMembers(member.members()));
      }),
      unary(ClusterService.MemberAdd, logger, async ({ peerURLs: given, isLearner }, call) => {
        const peerURLs = normalizePeerURLs(given);
        if (peerURLs === null) throw new StatusError(BAD_MEMBER_URLS);
        const id = addedMemberId(peerURLs, unixSeconds(), (taken) =>
          member.membership.isTaken(taken),
        );
        const members = await member.membership.change(
          { kind: 'add', id, peerURLs, isLearner },
          call,
        );
        const added = { ID: id, name: '', peerURLs, clientURLs: [], isLearner };
        return encoder.encode(
          0,
          MemberAddResponse.encode({ member: added, members: sorted(members) }),
        );
      }),
      unary(ClusterService.MemberRemove, logger, ({ ID: id }, call) =>
        change({ kind: 'remove', id }, call),
      ),
      unary(ClusterService.MemberPromote, logger, ({ ID: id }, call) =>
        change({ kind: 'promote', id }, call),
      ),
      unary(ClusterService.MemberUpdate, logger, ({ ID: id, peerURLs }, call) =>
        change({ kind: 'update', id, peerURLs }, call),
      ),
    ]),
    streams: new Map(),
  };
}

/**
 * Encodes the `members` field of a response. The result is valid for every response of this service
 * except MemberAddResponse, where the field has a different number.
 */
function encodeMembers(members: readonly MemberRecord[]): Buffer {
  return MemberListResponse.encode({ members: sorted(members) });
}

function sorted(members: readonly MemberRecord[]) {
  return [...members]
    .sort((a, b) => (a.id < b.id ? -1 : 1))
    .map(({ id, ...member }) => ({ ID: id, ...member }));
}

const HTTP = /^https?:\/\/(\[[^\]\s]*\]|[^\s/:?#@[\]]*):\d*$/i;
const UNIX = /^unixs?:\/\//i;

/**
 * Normalizes and sorts the URLs of a new member as etcd does. Returns null if etcd would reject
 * them.
 */
export function normalizePeerURLs(given: readonly string[]): readonly string[] | null {
  const urls = given.map((url) => url.trim());
  if (urls.length === 0 || !urls.every((url) => HTTP.test(url) || UNIX.test(url))) return null;
  return urls.map((url) => url.replace(/^[a-z]+/i, (scheme) => scheme.toLowerCase())).sort();
}

/**
 * Computes the id of a new member as etcd does: the id is the first eight bytes of the SHA-1 hash
 * of the member's sorted URLs and the current time.
 */
export function addedMemberId(
  peerURLs: readonly string[],
  unixSeconds: number,
  isTaken: (id: bigint) => boolean,
): bigint {
  // If the id is already taken, hash again with the time increased by one second.
  for (let second = unixSeconds; ; second++) {
    const hash = createHash('sha1');
    const id = hash.update(peerURLs.join('')).update(String(second)).digest().readBigUInt64BE(0);
    if (id !== 0n && !isTaken(id)) return id;
  }
}
