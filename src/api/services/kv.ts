import { checkDeleteRange, checkPut, checkRange, checkTxn } from '../../kv/checks.js';
import { CommandKind } from '../../kv/commands.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  KVService,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from '../../rpc/generated/etcdserverpb.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import type { Done, KvResult, MemberApi } from '../../member/api.js';
import { type CallContext, DEADLINE_PASSED, type ServiceTable, type UnaryHandler } from '../../http2/handlers.js';
import { statusOf } from '../errors.js';
import type { ResponseEncoder } from './handler.js';
import { rangeStreamHandler } from './range-stream.js';

/** etcd's default for the conditions, and for the operations in a branch, of one transaction (`--max-txn-ops`). */
export const DEFAULT_MAX_TXN_OPS = 128;

/**
 * etcdserverpb.KV. Each method checks the request, calls the member and adds a header to the result. Writes are logged as the encoded
 * request of the client, so the decoded request is only used for the checks.
 *
 * Hot path: the handlers take callbacks and are registered by path. `unary`, which other services use, needs a promise per call.
 */
export function kvService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  maxTxnOps = DEFAULT_MAX_TXN_OPS,
): ServiceTable {
  /** @param check throws a KvError if the request is invalid regardless of the store; then nothing is proposed */
  const method =
    (
      check: (request: Buffer) => void,
      execute: (request: Buffer, context: CallContext, done: Done<KvResult>) => void,
    ): UnaryHandler =>
    (request, context, reply) => {
      try {
        check(request);
      } catch (thrown) {
        reply(statusOf(asError(thrown), logger));
        return;
      }
      // The deadline may have passed while the request waited in a queue: then it must not be executed.
      if (context.remainingMs <= 0) {
        reply(DEADLINE_PASSED);
        return;
      }
      execute(request, context, (error, result) => {
        if (result) reply(null, encoder.encode(result.revision, result.body));
        else reply(statusOf(error ?? new Error('the member gave neither a result nor an error'), logger));
      });
    };

  const propose = (kind: CommandKind) => (request: Buffer, context: CallContext, done: Done<KvResult>) =>
    member.propose(kind, request, context, done);

  return {
    unary: new Map([
      [
        KVService.Range.path,
        method(
          (request) => checkRange(RangeRequest.decode(request)),
          (request, context, done) => member.range(request, context, done),
        ),
      ],
      [KVService.Put.path, method((request) => checkPut(PutRequest.decode(request)), propose(CommandKind.put))],
      [
        KVService.DeleteRange.path,
        method((request) => checkDeleteRange(DeleteRangeRequest.decode(request)), propose(CommandKind.deleteRange)),
      ],
      [
        KVService.Txn.path,
        method(
          (request) => checkTxn(TxnRequest.decode(request), maxTxnOps),
          (request, context, done) => member.txn(request, context, done),
        ),
      ],
      [
        KVService.Compact.path,
        method(
          (request) => void CompactionRequest.decode(request),
          (request, context, done) => void member.compact(request, context).then((result) => done(null, result), done),
        ),
      ],
    ]),
    streams: new Map([[KVService.RangeStream.path, rangeStreamHandler(member, encoder, logger)]]),
  };
}
