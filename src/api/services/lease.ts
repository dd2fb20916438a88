import type { Logger } from '../../lib/logger.js';
import { Parts } from '../../lib/parts.js';
import type { MemberApi } from '../../member/api.js';
import {
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseService,
  LeaseTimeToLiveResponse,
} from '../../rpc/generated/etcdserverpb.js';
import {
  type CallContext,
  type CallStatus,
  type ServerStream,
  type ServiceTable,
  type StreamListener,
  TOO_MANY_REQUESTS,
} from '../../rpc/handlers.js';
import { toStatus } from '../errors.js';
import { type ResponseEncoder, unary } from './handler.js';

/** etcdserverpb.Lease. */
export function leaseService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
): ServiceTable {
  return {
    unary: new Map([
      unary(LeaseService.LeaseGrant, logger, async ({ TTL, ID }, call) => {
        const { id, ttlSeconds, revision } = await member.leases.grant(TTL, ID, call);
        return encoder.encode(revision, LeaseGrantResponse.encode({ ID: id, TTL: ttlSeconds }));
      }),
      unary(LeaseService.LeaseRevoke, logger, async ({ ID }, call) =>
        encoder.gather(await member.leases.revoke(ID, call)),
      ),
      unary(LeaseService.LeaseTimeToLive, logger, async ({ ID, keys: withKeys }, call) => {
        const { revision, ttlSeconds, grantedTtlSeconds, keys } = await member.leases.timeToLive(
          ID,
          withKeys,
          call,
        );
        const times = LeaseTimeToLiveResponse.encode({
          ID,
          TTL: ttlSeconds,
          grantedTTL: grantedTtlSeconds,
        });
        return encoder.gather({ revision, body: new Parts().add(times).add(keys) });
      }),
      unary(LeaseService.LeaseLeases, logger, async (_request, call) =>
        encoder.gather(await member.leases.list(call)),
      ),
    ]),
    streams: new Map([
      [
        LeaseService.LeaseKeepAlive.path,
        (stream, call) => keepAliveStream(member, encoder, logger, stream, call),
      ],
    ]),
  };
}

/**
 * The maximum number of pending responses per stream. A response is pending while it waits for the
 * member's result, for earlier responses, or for the client to read it.
 */
export const MAX_WAITING_RESPONSES = 10_000;

/** The estimated memory usage of a lease renewal that is in progress. */
const RENEWAL_BYTES = 1024;

/** A renewal in progress. `response` is null until the member has answered. */
interface Renewal {
  response: Buffer | null;
}

/** LeaseKeepAlive: each request renews a lease. Responses are sent in request order. */
export function keepAliveStream(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  stream: ServerStream,
  context: CallContext,
): StreamListener {
  const renewals: Renewal[] = [];
  let isOver = false;
  let hasClientEnded = false;
  let isBlocked = false;

  // Omit the stream's deadline from this context, so that it does not limit how long a renewal may
  // wait for the leader.
  const call = {
    get caller() {
      return context.caller ?? null;
    },
    reauthorize: async () => context.reauthorize?.(),
    budget: context.budget,
  };

  const end = (status: CallStatus | null) => {
    if (isOver) return;
    isOver = true;
    stream.end(status);
  };
  const sendReady = () => {
    while (!isOver && !isBlocked && renewals[0]?.response) {
      context.budget.charge(-RENEWAL_BYTES);
      isBlocked = !stream.send(renewals.shift()?.response as Buffer);
    }
    if (hasClientEnded && renewals.length === 0) end(null);
  };
  const renew = (id: bigint) => {
    const renewal: Renewal = { response: null };
    renewals.push(renewal);
    context.budget.charge(RENEWAL_BYTES);
    member.leases.keepAlive(id, call).then(
      ({ ttlSeconds, revision }) => {
        if (isOver) return;
        renewal.response = encoder.encode(
          revision,
          LeaseKeepAliveResponse.encode({ ID: id, TTL: ttlSeconds }),
        );
        sendReady();
      },
      (thrown: unknown) => {
        if (!isOver) end(toStatus(thrown, logger));
      },
    );
  };

  stream.onDrain(() => {
    isBlocked = false;
    sendReady();
  });
  return {
    onMessage: (message) => {
      if (isOver) return;
      if (renewals.length >= MAX_WAITING_RESPONSES) {
        end(TOO_MANY_REQUESTS);
        return;
      }
      let id: bigint;
      try {
        id = LeaseKeepAliveRequest.decode(message).ID;
      } catch (thrown) {
        end(toStatus(thrown, logger));
        return;
      }
      renew(id);
    },
    onEnd: () => {
      hasClientEnded = true;
      sendReady();
    },
    onCancel: () => {
      isOver = true;
    },
  };
}
