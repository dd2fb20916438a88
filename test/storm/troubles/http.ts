import assert from 'node:assert/strict';
import { base64, below, KIB, MIB, responseTo, times } from '../requests.js';
import { LARGE_KEYS, type Scene, type Trouble } from '../trouble.js';

const LARGE_RANGE = {
  key: base64(below(LARGE_KEYS.folder).key),
  range_end: base64(below(LARGE_KEYS.folder).range_end),
};

function head(method: string, path: string, bodyBytes: number, token: string): string {
  const login = token === '' ? '' : `Authorization: ${token}\r\n`;
  return `${method} ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${login}Content-Length: ${bodyBytes}\r\n\r\n`;
}

interface Watcher {
  receivedBytes: number;
  isClosed: boolean;
}

/** Opens JSON watches that read everything, and writes one value for them. */
async function broadcast(
  scene: Scene,
  folder: string,
  count: number,
  valueBytes: number,
): Promise<Watcher[]> {
  const { honest } = scene.stage;
  const token = await scene.logIn();
  const watch = { key: base64(`${folder}0`), start_revision: String(await honest.revision()) };
  const watchers = times(count, () => ({ receivedBytes: 0, isClosed: false }));
  const open = async (watcher: Watcher): Promise<void> => {
    const request = scene.post('/v3/watch', { create_request: watch }, token);
    request.on('close', () => (watcher.isClosed = true));
    const response = await responseTo(request);
    response.on('data', ({ length }: Buffer) => (watcher.receivedBytes += length));
  };
  await scene.waitFor(watchers.map(open));
  await honest.fill(folder, 1, Buffer.alloc(valueBytes));
  return watchers;
}

export const HTTP_TROUBLES: readonly Trouble[] = [
  {
    name: 'idle-json-watches',
    description: 'JSON watches that have each read a large value, and are idle',
    async run(scene) {
      const watches = scene.between('watches', 100, 140);
      await broadcast(scene, 'idle/', watches, scene.between('KiB', 950, 1_020) * KIB);
    },
  },
  {
    name: 'json-broadcast',
    description: 'one value for hundreds of JSON watches that read; each must receive it',
    // Other troubles could be a reason to close these connections.
    takes: ['everything'],
    async run(scene) {
      const count = scene.between('watches', 300, 400);
      const valueBytes = scene.between('KiB', 390, 450) * KIB;
      const watchers = await broadcast(scene, 'broadcast/', count, valueBytes);
      const { verdict } = scene.stage;
      await verdict.eventually(
        'the honest client is served',
        'JSON watches receive a value',
        () => {
          const waiting = watchers.filter(
            ({ isClosed, receivedBytes }) => !isClosed && receivedBytes < valueBytes,
          );
          assert.ok(waiting.length === 0, `${waiting.length} of ${count} still wait`);
          return Promise.resolve();
        },
      );
      const closed = watchers.filter(({ isClosed }) => isClosed).length;
      if (closed > 0) {
        verdict.report(
          'the honest client is served',
          `${closed} of ${count} JSON watches that read were closed`,
        );
      }
    },
  },
  {
    name: 'json-transactions',
    description: 'JSON transactions that write a key and have a large response, which stays unread',
    async run(scene) {
      const rounds = scene.between('rounds', 5, 7);
      const token = await scene.logIn();
      const send = (key: string) => {
        const success = [
          { request_put: { key: base64(key) } },
          ...times(2, () => ({ request_range: LARGE_RANGE })),
        ];
        return responseTo(scene.post('/v3/kv/txn', { success }, token));
      };
      // All at once, they would time out on a busy machine.
      for (let round = 0; round < rounds; round++) {
        await scene.waitFor(times(4, () => scene.stage.ledger.write('json-transactions', send)));
      }
    },
  },
  {
    name: 'unfinished-bodies',
    description: 'JSON requests whose body never ends',
    async run(scene) {
      const bodyBytes = scene.pick('KiB', [256, 1_024, 4_096]) * KIB;
      const count = Math.ceil((scene.between('totalMiB', 130, 200) * MIB) / bodyBytes);
      const path = scene.pick('path', ['/v3/kv/put', '/v3/auth/authenticate']);
      const token = scene.pick('loggedIn', [false, true]) ? await scene.logIn() : '';
      const parts = [head('POST', path, bodyBytes + 1, token), Buffer.alloc(bodyBytes, ' ')];
      await scene.waitUntilSent(times(count, () => scene.send(parts)));
    },
  },
  {
    name: 'pipelined-requests',
    description: 'many HTTP requests on each connection, whose responses stay unread',
    async run(scene) {
      const connections = scene.between('connections', 2, 20);
      const count = scene.between('requests', 20, 200);
      const path = scene.pick('path', ['/metrics', '/readyz', '/v3/kv/range']);
      const body = path === '/v3/kv/range' ? JSON.stringify(LARGE_RANGE) : '';
      const request =
        head(body === '' ? 'GET' : 'POST', path, body.length, await scene.logIn()) + body;
      await scene.waitUntilSent(times(connections, () => scene.send([request.repeat(count)])));
    },
  },
  {
    name: 'stalled-connections',
    description: 'connections to either port that send nothing, or half of their first words',
    async run(scene) {
      const count = scene.between('connections', 300, 1_500);
      const port =
        scene.pick('port', ['client', 'peer']) === 'client'
          ? scene.target.port
          : scene.target.peerPort;
      const beginnings = {
        nothing: '',
        preface: 'PRI * HTTP/2',
        headers: `GET / HTTP/1.1\r\nA: ${'x'.repeat(60_000)}`,
      };
      const beginning = Buffer.from(
        beginnings[scene.pick('sends', ['nothing', 'preface', 'headers'])],
      );
      await scene.waitUntilSent(times(count, () => scene.send([beginning], port)));
    },
  },
];
