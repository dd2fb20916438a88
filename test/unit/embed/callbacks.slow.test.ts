/* An uncaught error or an unhandled rejection, which would end the application, fails a test. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startNode } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { freePort } from '../../system/cluster/ports.js';

const fail = () => assert.fail('the log is full');

for (const [ending, write] of Object.entries({ throws: fail, rejects: async () => fail() })) {
  test(`a node outlasts a logger that ${ending}, and strange errors of discover`, async (t) => {
    t.mock.method(process, 'emitWarning', () => undefined);
    const thrown: unknown[] = [Object.create(null), Object.assign(new Error(), { message: fail })];
    let calls = 0;
    const discover = async () => {
      throw thrown[calls++];
    };
    const stop = new AbortController();
    t.after(() => stop.abort());
    const starting = startNode({
      listenPeerUrls: [`http://127.0.0.1:${await freePort()}`],
      cluster: { discover, secret: 'a-secret-that-is-long-enough-for-this-test' },
      temporary: 'test',
      logger: { info: write as () => void, warn: fail, error: fail },
      signal: stop.signal,
    });
    const rejected = assert.rejects(starting, { name: 'AbortError' });
    await until('it has asked again', () => calls > thrown.length);
    stop.abort();
    await rejected;
  });
}
