import { CALL_BYTES } from '../../admission/connection-memory.js';
import { unpooled } from '../../lib/buffer-pool.js';
import { KVService } from '../../rpc/generated/etcdserverpb.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import type { Interceptor } from './chain.js';

/**
 * Removes unknown and duplicate fields from a large request. A request stays in memory for the logs
 * until its handler ends, which can be long after a cancellation. Admission control limits that
 * memory, but it sees the encoded size only for requests to the KV service.
 */
export const removePadding: Interceptor = ({ service, request: type }, next) => {
  if (service === KVService.Put.service) return next;
  return (exchange) => {
    try {
      const { request } = exchange;
      if (request.length > CALL_BYTES) {
        exchange.request = unpooled(type.encode(type.decode(request)));
      }
    } catch (error) {
      // The handler reports a malformed request.
      if (!(error instanceof MalformedMessageError)) throw error;
    }
    next(exchange);
  };
};
