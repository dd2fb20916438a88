import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { clientServices } from '../../../../src/api/services.js';
import { CommandKind } from '../../../../src/kv/commands.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { type Gathered, joined } from '../../../../src/lib/parts.js';
import { promised } from '../../../../src/member/api.js';
import type { Member } from '../../../../src/member/member.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  KVService,
  RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  RangeResponse,
  RangeStreamResponse,
} from '../../../../src/rpc/generated/etcdserverpb.js';
import type { CallStatus, StreamListener } from '../../../../src/rpc/handlers.js';
import { until } from '../../../support/until.js';
import { rangeOf } from '../../kv/support.js';
import { put, startLeader, write } from '../../member/support.js';
import { TestCall } from '../auth/support.js';
import { FakeStream } from './watch-support.js';

// KV.RangeStream on a real member. The parts must add up to the response of KV.Range.

const KEYS = 60;
const VALUE_BYTES = 100_000;
const ALL = { key: 'k', rangeEnd: 'l' };

async function start(t: TestContext) {
  const { member } = await startLeader(t);
  return { member, services: clientServices(member, silentLogger).table };
}

const keyOf = (n: number): string => `k${String(n).padStart(5, '0')}`;

/** The values sort in a different order than the keys. */
async function fill(member: Member): Promise<void> {
  for (let n = 0; n < KEYS; n++) {
    await put(member, keyOf(n), Buffer.alloc(VALUE_BYTES, String(KEYS - n)));
  }
}

interface Streamed {
  readonly parts: RangeResponse[];
  readonly status: CallStatus | null;
}

/** @param onPart called after each response, while the client has not read it yet */
function stream(
  services: ReturnType<typeof clientServices>['table'],
  request: Parameters<typeof RangeRequest.encode>[0],
  onPart: (parts: number, listener: StreamListener) => Promise<void> | void = () => undefined,
): Promise<Streamed> {
  const handler = services.streams.get(KVService.RangeStream.path);
  assert.ok(handler);
  return new Promise((resolve) => {
    const parts: RangeResponse[] = [];
    let onDrain = (): void => undefined;
    const listener = handler(
      {
        send(message) {
          parts.push(
            RangeStreamResponse.decode(Buffer.from(joined(message))).rangeResponse as RangeResponse,
          );
          void Promise.resolve(onPart(parts.length, listener)).then(() => setImmediate(onDrain));
          return false;
        },
        hasRoom: () => true,
        onDrain: (run) => (onDrain = run),
        end: (status) => resolve({ parts, status }),
      },
      new TestCall(),
    );
    listener.onMessage(Buffer.from(RangeRequest.encode(request)));
    listener.onEnd();
  });
}

async function range(member: Member, request: Partial<RangeRequest>): Promise<RangeResponse> {
  const result = await promised<{ body: Gathered }>((done) =>
    member.range(rangeOf(request), {}, done),
  );
  return RangeResponse.decode(joined(result.body));
}

test('the parts add up to the response of Range, and only the last one has header, more and count', async (t) => {
  const { member, services } = await start(t);
  await fill(member);
  await write(
    member,
    CommandKind.deleteRange,
    DeleteRangeRequest.encode({ key: keyOf(10), rangeEnd: keyOf(20) }),
  );
  const requests = [
    ALL,
    { ...ALL, limit: 40 },
    { ...ALL, limit: 7, keysOnly: true },
    { ...ALL, limit: KEYS - 10 },
    { ...ALL, revision: 30 },
    { ...ALL, countOnly: true },
    { ...ALL, sortOrder: SortOrder.ASCEND },
    { ...ALL, sortTarget: SortTarget.VALUE },
    { ...ALL, sortTarget: SortTarget.VERSION, limit: 15 },
    { key: keyOf(5) },
    { key: 'missing' },
    { key: keyOf(40), rangeEnd: '\0', serializable: true },
  ];
  for (const request of requests) {
    const expected = await range(member, request);
    const { parts, status } = await stream(services, request);
    const name = JSON.stringify(request);
    assert.equal(status, null, name);
    assert.deepEqual(
      parts.flatMap(({ kvs }) => kvs),
      expected.kvs,
      name,
    );
    const last = parts.at(-1) as RangeResponse;
    assert.equal(last.header?.revision, member.revision, name);
    assert.deepEqual([last.more, last.count], [expected.more, expected.count], name);
    for (const { header, more, count } of parts.slice(0, -1)) {
      assert.deepEqual([header, more, count], [undefined, false, 0]);
    }
  }
  const { parts } = await stream(services, ALL);
  assert.ok(parts.length > 4, `${parts.length} parts`);
  for (const { kvs } of parts) {
    assert.ok(kvs.reduce((sum, { value }) => sum + value.length, 0) <= 1024 * 1024 + VALUE_BYTES);
  }
});

test('all parts have the revision of the first one, whatever is written meanwhile', async (t) => {
  const { member, services } = await start(t);
  await fill(member);
  // As for Range, a negative revision is the current one.
  for (const request of [ALL, { ...ALL, revision: -1 }]) {
    const { revision } = member;
    const { parts } = await stream(services, request, async (count) => {
      if (count === 1) await put(member, keyOf(KEYS), Buffer.from('new'));
    });
    assert.equal(member.revision, revision + 1);
    const last = parts.at(-1);
    assert.equal(last?.header?.revision, revision);
    assert.notEqual(last.kvs.at(-1)?.modRevision, revision + 1);
  }
});

test('a compaction beyond the revision ends the stream with an error', async (t) => {
  const { member, services } = await start(t);
  await fill(member);
  const { status } = await stream(services, ALL, async (count) => {
    if (count > 1) return;
    await put(member, 'k', Buffer.from('new'));
    await member.maintenance.compact(CompactionRequest.encode({ revision: member.revision }));
  });
  assert.equal(status?.message, 'etcdserver: mvcc: required revision has been compacted');
});

test('rejects what etcd rejects: other orders, filters and an empty key', async (t) => {
  const { services } = await start(t);
  const toStatus = async (request: Parameters<typeof RangeRequest.encode>[0]) =>
    (await stream(services, request)).status;
  const byVersion = { sortTarget: SortTarget.VERSION, sortOrder: SortOrder.ASCEND };
  assert.deepEqual(await toStatus({ ...ALL, ...byVersion }), {
    code: 12,
    message: 'RangeStream does not support custom sort orders',
  });
  assert.deepEqual(await toStatus({ ...ALL, minModRevision: 1 }), {
    code: 12,
    message: 'RangeStream does not support revision filters',
  });
  assert.equal((await toStatus({ key: '' }))?.message, 'etcdserver: key is not provided');
});

test('sends no part while the budget has no room for it', async (t) => {
  const { member, services } = await start(t);
  await fill(member);
  const { path } = KVService.RangeStream;
  const handler = services.streams.get(path);
  const client = new FakeStream();
  let asked = 0;
  client.hasRoom = () => asked++ > 0;
  handler?.(client, new TestCall()).onMessage(RangeRequest.encode(ALL));
  await until('the handler has asked for room', () => asked > 0);
  assert.equal(client.sent.length, 0);
  client.drain();
  await until('the stream has ended', () => client.ended === null);
  const parts = client.sent.map((part) => RangeStreamResponse.decode(part).rangeResponse);
  assert.equal(parts.flatMap((part) => part?.kvs ?? []).length, KEYS);
});
