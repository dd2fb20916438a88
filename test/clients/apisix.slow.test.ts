import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { test } from 'node:test';
import { Cluster, program, TEST_TIMEOUT_MS } from '../cluster/harness.js';

/*
 * Apache APISIX needs OpenResty. This test sends the requests of its etcd client, lua-resty-etcd
 * 1.10.5: JSON without a Content-Type, fields with their defaults, enum values as numbers, names in
 * both spellings. It reads each message of a watch from an HTTP chunk of its own.
 */

interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly mod_revision: string;
}

interface Reply {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly KeyValue[];
  readonly prev_kv?: KeyValue;
  readonly succeeded?: boolean;
  readonly ID?: string;
  readonly result?: {
    readonly TTL?: string;
    readonly created?: boolean;
    readonly events?: { readonly kv: KeyValue }[];
  };
}

const base64 = (text: string) => Buffer.from(text).toString('base64');
/** Range requests contain them all. */
const DEFAULTS = {
  limit: 0,
  revision: 0,
  sort_order: 0,
  sort_target: 0,
  serializable: false,
  keys_only: false,
  count_only: false,
  min_mod_revision: 0,
  max_mod_revision: 0,
  min_create_revision: 0,
  max_create_revision: 0,
};
const ROUTES = { key: base64('/apisix/routes/'), range_end: base64('/apisix/routes0') };

async function send(endpoint: string, path: string, body: object): Promise<IncomingMessage> {
  const outgoing = request(`http://${endpoint}/v3${path}`, { method: 'POST' });
  outgoing.end(JSON.stringify(body));
  const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
  assert.equal(response.statusCode, 200);
  return response;
}

async function call(endpoint: string, path: string, body: object): Promise<Reply> {
  const chunks = await (await send(endpoint, path, body)).toArray();
  return JSON.parse(Buffer.concat(chunks as Buffer[]).toString()) as Reply;
}

/** The messages of a watch, each from one HTTP chunk. */
async function* messagesOf(
  watch: IncomingMessage,
): AsyncGenerator<NonNullable<Reply['result']>, undefined> {
  for await (const [chunk] of on(watch, 'data', { close: ['close'] }) as AsyncIterable<[Buffer]>) {
    yield (JSON.parse(chunk.toString()) as Reply).result ?? {};
  }
}

test('APISIX stores, reads and watches its routes', { timeout: TEST_TIMEOUT_MS }, async (t) => {
  const cluster = await Cluster.start({ program, members: 3 });
  t.after(() => cluster.destroy());
  const [first = '', second = ''] = cluster.endpoints;
  const version = (await (await fetch(`http://${first}/version`)).json()) as { etcdserver: string };
  assert.match(version.etcdserver, /^3\.\d+\.\d+$/); // APISIX needs 3.4 or later

  const [key, value] = [base64('/apisix/routes/1'), base64('{"uri":"/a"}')];
  await call(first, '/kv/put', { key: ROUTES.key, value: base64('init_dir') });
  assert.equal((await call(first, '/kv/put', { key, value, prev_kv: true })).prev_kv, undefined);
  const routes = await call(second, '/kv/range', { ...ROUTES, ...DEFAULTS });
  assert.deepEqual(
    routes.kvs?.map((kv) => kv.key),
    [ROUTES.key, key],
  );

  const start_revision = Number(routes.header.revision) + 1;
  const create_request = { ...ROUTES, start_revision, progress_notify: true };
  const watch = messagesOf(await send(first, '/watch', { create_request }));
  assert.equal((await watch.next()).value?.created, true);
  const isCurrent = {
    key,
    target: 'MOD',
    result: 'EQUAL',
    mod_revision: routes.kvs?.[1]?.mod_revision,
  };
  const change = {
    compare: [isCurrent],
    success: [{ requestPut: { key, value: base64('{"uri":"/b"}') } }],
  };
  assert.equal((await call(second, '/kv/txn', change)).succeeded, true);
  assert.notEqual((await call(second, '/kv/txn', change)).succeeded, true);
  assert.equal((await watch.next()).value?.events?.[0]?.kv.key, key);

  const { ID } = await call(first, '/lease/grant', { TTL: 60, ID: 0 });
  await call(second, '/kv/put', {
    key: base64('/apisix/data_plane/server_info/1'),
    value,
    lease: ID,
  });
  assert.equal((await call(second, '/lease/keepalive', { ID })).result?.TTL, '60');

  // Each member has the same history, so the watch continues on another one.
  await cluster.members[0]?.kill();
  await assert.rejects(watch.next());
  await cluster.ready();
  const resumed = messagesOf(await send(second, '/watch', { create_request }));
  assert.equal((await resumed.next()).value?.created, true);
  assert.equal((await resumed.next()).value?.events?.[0]?.kv.key, key);
});
