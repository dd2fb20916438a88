import {
  checkDeleteRange,
  checkEncodedTxn,
  checkPut,
  checkRange,
  checkTxn,
} from '../../kv/checks.js';
import { CommandKind } from '../../kv/commands.js';
import { DISCARDED_BODY } from '../../kv/results.js';
import type { Logger } from '../../lib/logger.js';
import type { Done, KvResult, MemberApi } from '../../member/api.js';
import { KVService } from '../../rpc/generated/etcdserverpb.js';
import {
  type CallContext,
  DEADLINE_PASSED,
  type ServiceTable,
  type UnaryHandler,
  type UnaryReply,
} from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { REPLY_DISCARDED, toStatus } from '../errors.js';
import type { ResponseEncoder } from './handler.js';
import { rangeStreamHandler } from './range-stream.js';

/**
 * etcd's default limit for the number of conditions in a transaction, and for the number of
 * operations in each of its branches (`--max-txn-ops`).
 */
const DEFAULT_MAX_TXN_OPS = 128;

/**
 * etcdserverpb.KV. Each method checks the request, calls the member and adds a header to the
 * result. A write request is stored in the Raft log exactly as the client encoded it, so the
 * decoded request does not have to be encoded again.
 *
 * This is the hot path, so the handlers take callbacks. Other services use `unary`, which allocates
 * a promise per call.
 */
export function kvService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  maxTxnOps = DEFAULT_MAX_TXN_OPS,
): ServiceTable {
  /**
   * @param check throws a KvError if the request is invalid regardless of what the store contains.
   *   In that case, nothing is proposed.
   */
  const method = <Request>(
    { path, request: type }: Method<Request, unknown>,
    check: (request: Request) => void,
    execute: (
      request: Request,
      encoded: Buffer,
      context: CallContext,
      done: Done<KvResult>,
    ) => void,
    checkEncoded?: (encoded: Buffer) => void,
  ): [string, UnaryHandler] => {
    const handler: UnaryHandler = (encoded, context, reply) => {
      let request: Request;
      try {
        checkEncoded?.(encoded);
        request = type.decode(encoded);
        check(request);
      } catch (thrown) {
        reply(toStatus(thrown, logger));
        return;
      }
      // If the deadline passed while the request was queued, the request must not be executed.
      if (context.remainingMs <= 0) {
        reply(DEADLINE_PASSED);
        return;
      }
      execute(request, encoded, context, responder(reply));
    };
    return [path, handler];
  };

  /**
   * Creates the callback that sends the reply. It is defined outside the handler so that it does
   * not capture the request, which would keep the request in memory until the outcome is known.
   */
  const responder =
    (reply: UnaryReply): Done<KvResult> =>
    (error, result) => {
      if (result?.body === DISCARDED_BODY) {
        reply(REPLY_DISCARDED);
      } else if (result) {
        reply(null, encoder.gather(result));
      } else {
        reply(
          toStatus(error ?? new Error('the member gave neither a result nor an error'), logger),
        );
      }
    };

  return {
    unary: new Map([
      method(KVService.Range, checkRange, (request, _, context, done) =>
        member.range(request, context, done),
      ),
      method(KVService.Put, checkPut, (request, encoded, context, done) =>
        member.propose(
          CommandKind.put,
          encoded,
          context,
          done,
          request.ignoreValue ? request : undefined,
        ),
      ),
      method(KVService.DeleteRange, checkDeleteRange, (request, encoded, context, done) =>
        member.propose(CommandKind.deleteRange, encoded, context, done, request),
      ),
      method(
        KVService.Txn,
        (request) => checkTxn(request, maxTxnOps),
        (request, encoded, context, done) => member.txn(request, encoded, context, done),
        (encoded) => checkEncodedTxn(encoded, maxTxnOps),
      ),
      method(
        KVService.Compact,
        () => undefined,
        (_, encoded, context, done) =>
          void member.maintenance
            .compact(encoded, context)
            .then((result) => done(null, result), done),
      ),
    ]),
    streams: new Map([[KVService.RangeStream.path, rangeStreamHandler(member, encoder, logger)]]),
  };
}
