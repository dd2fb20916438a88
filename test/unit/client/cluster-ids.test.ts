import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import type { Logger } from '../../../src/lib/logger.js';
import { PutResponse } from '../../../src/rpc/generated/etcdserverpb.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { ScriptedChannel } from './scripted-channel.js';

/** Three endpoints, which answer with the cluster IDs in `ids`. The test may change them. */
function clientOf(t: TestContext, ids: bigint[], logger?: Logger) {
  const channels = ['a', 'b', 'c'].map((endpoint, index) =>
    Object.assign(new ScriptedChannel(endpoint), {
      answer: async () => PutResponse.encode({ header: { clusterId: ids[index] as bigint } }),
    }),
  );
  const client = new ClusterClient(channels, logger && { logger });
  t.after(() => client.close());
  const put = async (count: number) => {
    for (let done = 0; done < count; done++) await client.put('k', 'v');
  };
  return { client, put };
}

test('warns once, and refuses nothing, if the endpoints belong to different clusters', async (t) => {
  const lines: LogLine[] = [];
  await clientOf(t, [1n, 1n, 0xabn], recordingLogger(lines)).put(100);
  assert.deepEqual(
    lines.map(({ level, fields }) => [level, fields]),
    [['warn', { clusters: ['1 at a', '1 at b', 'ab at c'] }]],
  );
});

test('without a logger, different clusters cause a process warning', async (t) => {
  const warned = once(process, 'warning') as Promise<[Error]>;
  await clientOf(t, [1n, 2n, 3n]).put(10);
  assert.match((await warned)[0].message, /different clusters.*1 at a, 2 at b, 3 at c$/);
});

test('warns if one address leads to different clusters in turn', async (t) => {
  const lines: LogLine[] = [];
  let calls = 0;
  const proxy = Object.assign(new ScriptedChannel('proxy'), {
    answer: async () => PutResponse.encode({ header: { clusterId: BigInt(1 + (calls++ % 3)) } }),
  });
  const client = new ClusterClient([proxy], { logger: recordingLogger(lines) });
  t.after(() => client.close());
  while (calls < 100) await client.put('k', 'v');
  assert.deepEqual(
    lines.map(({ fields }) => fields),
    [{ clusters: ['1,2,3 at proxy'] }],
  );
});

test('does not warn when restores change the cluster ID at one endpoint after the other', async (t) => {
  const [ids, lines] = [[1n, 1n, 1n], [] as LogLine[]];
  const { put } = clientOf(t, ids, recordingLogger(lines));
  for (let id = 2n; id < 20n; id++) {
    for (const index of ids.keys()) {
      ids[index] = id;
      await put(3);
    }
  }
  assert.deepEqual(lines, []);
});

test('does not warn of the members that a repair has left without a leader', async (t) => {
  const lines: LogLine[] = [];
  const { client } = clientOf(t, [2n, 1n, 1n], recordingLogger(lines));
  for (let count = 0; count < 100; count++) await client.status();
  assert.deepEqual(lines, []);
});
