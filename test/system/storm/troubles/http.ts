import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { base64, below, KIB, MIB, openHttp, times } from '../requests.js';
import { LARGE_KEYS, type Trouble } from '../trouble.js';

const LARGE_RANGE = { key: base64(LARGE_KEYS), range_end: base64(below(LARGE_KEYS).range_end) };

function head(method: string, path: string, bodyBytes: number, token: string): string {
  const login = token && `Authorization: ${token}\r\n`;
  return `${method} ${path} HTTP/1.1\r\nHost: a\r\n${login}Content-Length: ${bodyBytes}\r\n\r\n`;
}

export const HTTP_TROUBLES: readonly Trouble[] = [
  {
    name: 'json-broadcast',
    description:
      'one large value for hundreds of JSON watches, which must receive it, and then idle',
    // Other troubles could be a reason to close these connections.
    takes: ['everything'],
    async run(scene, { honest, verdict, signal }) {
      const valueBytes = scene.pick('KiB', [400, 1_000]) * KIB;
      const count = Math.ceil((scene.between('totalMiB', 100, 170) * MIB) / valueBytes);
      const token = await scene.logIn();
      const start_revision = String(await honest.revision());
      const body = { create_request: { key: base64('broadcast/0'), start_revision } };
      const sockets: Socket[] = [];
      const open = async () => {
        const response = await openHttp(scene.target.port, '/v3/watch', body, token, signal);
        sockets.push(response.resume().socket);
      };
      await scene.waitFor(times(count, open));
      await honest.fill('broadcast/', 1, valueBytes);
      await verdict.eventually('JSON watches stay open and receive a value', () => {
        const served = sockets.filter(
          ({ destroyed, bytesRead }) => !destroyed && bytesRead > valueBytes,
        );
        assert.equal(served.length, count);
      });
    },
  },
  {
    name: 'json-transactions',
    description: 'JSON transactions that write a key and have a large response, which stays unread',
    async run(scene, { honest, signal }) {
      const token = await scene.logIn();
      const read = { request_range: LARGE_RANGE };
      const send = (key: string) => {
        const success = [{ request_put: { key: base64(key) } }, read, read];
        return openHttp(scene.target.port, '/v3/kv/txn', { success }, token, signal);
      };
      // All at once, they would time out on a busy machine.
      for (let rounds = scene.between('rounds', 5, 7); rounds > 0; rounds--) {
        await scene.waitFor(times(4, () => honest.ledger.write('json-transactions', send)));
      }
    },
  },
  {
    name: 'unfinished-bodies',
    description: 'JSON requests whose body never ends',
    async run(scene) {
      const bodyBytes = scene.pick('KiB', [256, 1_024, 4_096]) * KIB;
      const count = (scene.between('totalMiB', 130, 200) * MIB) / bodyBytes;
      const path = scene.pick('path', ['/v3/kv/put', '/v3/auth/authenticate']);
      const start = head('POST', path, bodyBytes + 1, await scene.maybeLogIn());
      await scene.send(count, Buffer.from(start + ' '.repeat(bodyBytes)));
    },
  },
  {
    name: 'pipelined-requests',
    description: 'many HTTP requests on each connection, whose responses stay unread',
    async run(scene) {
      const path = scene.pick('path', ['/metrics', '/readyz', '/v3/kv/range']);
      const body = path === '/v3/kv/range' ? JSON.stringify(LARGE_RANGE) : '';
      const request = head(body ? 'POST' : 'GET', path, body.length, await scene.logIn()) + body;
      const requests = request.repeat(scene.between('requests', 20, 200));
      await scene.send(scene.between('connections', 2, 20), requests);
    },
  },
];
