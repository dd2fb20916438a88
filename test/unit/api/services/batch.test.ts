import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import fc from 'fast-check';
import { toStatus } from '../../../../src/api/errors.js';
import { LocalCall } from '../../../../src/api/local-services.js';
import { clientServices } from '../../../../src/api/services.js';
import { batchHandler } from '../../../../src/api/services/batch.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { joined } from '../../../../src/lib/parts.js';
import { CallMeters } from '../../../../src/rpc/call-meters.js';
import { KVService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { BatchService } from '../../../../src/rpc/generated/raftkv.batch.js';
import { LockService } from '../../../../src/rpc/generated/v3lockpb.js';
import { MEMBER_BUDGET, type UnaryHandler } from '../../../../src/rpc/handlers.js';
import { Status } from '../../../../src/rpc/status.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { watched } from '../../coordination/support.js';
import { startLeader } from '../../member/support.js';

const { path: BATCH, request: REQUEST, response: RESPONSE } = BatchService.Execute;
const PUT = KVService.Put.path;
const put = (key: string) => ({ path: PUT, request: KVService.Put.request.encode({ key }) });

/** Resolves to the code of each call, or to that of the batch if it has failed as a whole. */
function execute(handler: UnaryHandler, call: LocalCall, bytes: Buffer) {
  return new Promise<number | number[]>((resolve) => {
    try {
      handler(bytes, call, (failure, response) =>
        resolve(
          failure?.code ?? RESPONSE.decode(joined(response!)).responses.map(({ code }) => code),
        ),
      );
    } catch (thrown) {
      resolve(toStatus(thrown, silentLogger).code);
    }
  });
}

async function served(t: TestContext) {
  const { member, clock } = await startLeader(t);
  const meters = new CallMeters();
  const handler = clientServices(member, silentLogger, { clock, meters }).table.unary.get(BATCH)!;
  const send = (bytes: Buffer) =>
    execute(handler, new LocalCall(clock, MEMBER_BUDGET, null), bytes);
  return { member, meters, send };
}

test('each call has its own status, and is counted under its method', async (t) => {
  const { meters, send } = await served(t);
  const codes = await send(REQUEST.encode({ requests: [put('a'), put(''), put('b')] }));
  assert.deepEqual(codes, [Status.OK, Status.INVALID_ARGUMENT, Status.OK]);
  const { started, handled } = meters.of(PUT, false);
  assert.deepEqual([started, handled[Status.OK], handled[Status.INVALID_ARGUMENT]], [3, 2, 1]);
});

test('a batch with a long call, another batch or too much in it executes nothing', async (t) => {
  const { member, send } = await served(t);
  for (const others of [
    [{ path: LockService.Lock.path }],
    [{ path: KVService.Compact.path }],
    [{ path: BATCH }],
    Array(32).fill(put('b')),
    [put('b'.repeat(131_072))],
  ]) {
    const code = await send(
      REQUEST.encode({ requests: [put('a'), ...(others as ReturnType<typeof put>[])] }),
    );
    assert.equal(code, Status.INVALID_ARGUMENT);
  }
  assert.equal(member.revision, 1);
});

test('any bytes get one status for each call, or a refusal of the whole batch', async (t) => {
  const { send } = await served(t);
  const paths = [PUT, KVService.Txn.path, KVService.DeleteRange.path];
  const call = fc.oneof(
    fc.string({ maxLength: 3 }).map(put),
    fc.record({ path: fc.constantFrom(...paths), request: fc.uint8Array({ maxLength: 20 }) }),
  );
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 2 });
  const property = fc.asyncProperty(fc.array(call), damage, async (requests, changes) => {
    const bytes = Buffer.from(REQUEST.encode({ requests }));
    for (const [at, byte] of changes) if (bytes.length > 0) bytes[at % bytes.length] = byte;
    const codes = await send(bytes);
    if (typeof codes === 'number') assert.ok(changes.length > 0 && codes !== Status.OK);
    else assert.equal(codes.length, REQUEST.decode(bytes).requests.length);
  });
  await fc.assert(property, { seed: 130, numRuns: 300 });
});

test('a call that hangs does not take the outcomes of the others with it', async () => {
  const clock = new ManualClock();
  let cancellations = 0;
  const hangsIfEmpty: UnaryHandler = (request, call, reply) =>
    request.length === 0 ? call.onCancel(() => cancellations++) : reply(null);
  const table = { unary: new Map([[PUT, hangsIfEmpty]]), streams: new Map() };
  const [, handler] = batchHandler(table, new CallMeters(), clock, silentLogger);
  const bytes = REQUEST.encode({ requests: [put(''), put('a')] });
  const codes = watched(execute(handler, new LocalCall(clock, MEMBER_BUDGET, null, 5_000), bytes));
  await clock.run(4_700);
  assert.equal(codes.isPending, true);
  await clock.run(100);
  assert.deepEqual([codes.value, cancellations], [[Status.DEADLINE_EXCEEDED, Status.OK], 1]);

  const cancelled = new LocalCall(clock, MEMBER_BUDGET, null);
  void execute(handler, cancelled, bytes);
  cancelled.cancel();
  assert.equal(cancellations, 2);
});
