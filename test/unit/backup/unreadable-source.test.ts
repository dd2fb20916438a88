// If the cluster started empty instead, it would look to its clients as if all keys had been
// deleted.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { symlink } from 'node:fs/promises';
import { createServer, get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { silentLogger } from '../../../src/lib/logger.js';
import { startServer } from '../../../src/server/server.js';
import { needs } from '../../support/systems.js';
import { until } from '../../support/until.js';
import { loadConfig } from '../config/load.js';
import { temporaryDirectory } from '../storage/fixtures.js';
import { setVariables } from './fake-s3.js';

const listing = (contents: string) =>
  `<ListBucketResult><Name>b</Name>${contents}</ListBucketResult>`;

/** A store that has this listing, and rejects all other requests. Null: it rejects that too. */
async function bucket(t: TestContext, page: string | null): Promise<string> {
  const server = createServer((request, response) => {
    if (page !== null && request.url?.includes('list-type')) response.end(page);
    else response.writeHead(403).end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const variables = {
    AWS_ACCESS_KEY_ID: 'id',
    AWS_SECRET_ACCESS_KEY: 'key',
    AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
  };
  setVariables(t, variables);
  t.after(() => server.close().closeAllConnections());
  return 's3://b/';
}

/** Empty while nothing listens. */
async function readiness(socketPath: string): Promise<string> {
  const request = get({ socketPath, path: '/readyz', agent: false });
  const [response] = (await once(request, 'response').catch(() => [])) as IncomingMessage[];
  return response ? text(response) : '';
}

/** Starts a single member without data. Resolves to `began`, or to why it cannot restore. */
async function outcome(
  t: TestContext,
  isSelfManaged: boolean,
  restoreFrom: string,
): Promise<string> {
  const directory = await temporaryDirectory(t);
  const [peers, probes] = [`unix://${directory}/peers`, `${directory}/probes`];
  const args = [
    `--data-dir=${directory}/data`,
    `--restore-from=${restoreFrom}`,
    `--listen-peer-urls=${peers}`,
    `--listen-client-urls=unix://${probes}`,
    ...(isSelfManaged ? [`--join=${peers}`, '--voters=1'] : []),
  ];
  const { config } = await loadConfig({ args, environment: {}, stderrIsTerminal: false });
  const cancel = new AbortController();
  let result = '';
  const hooks = { signal: cancel.signal, onFailure: assert.ifError };
  const ended = startServer(config, silentLogger, hooks).then(
    (server) => {
      result = 'began';
      return server.stop();
    },
    (error: Error) => void (result ||= `failed: ${error.message}`),
  );
  try {
    await until('the member begins, or says why it waits', async () => {
      const reason = /cannot restore: .*/.exec(await readiness(probes))?.[0];
      result ||= reason ?? '';
      return result !== '';
    });
  } finally {
    cancel.abort();
    await ended;
  }
  return result;
}

for (const isSelfManaged of [false, true]) {
  const cluster = isSelfManaged ? 'a self-managed cluster' : 'a static cluster';

  test(`${cluster} begins empty if the bucket has no backup`, needs('Unix sockets'), async (t) => {
    assert.equal(await outcome(t, isSelfManaged, await bucket(t, listing(''))), 'began');
  });

  test(`${cluster} waits for a bucket that it cannot list`, needs('Unix sockets'), async (t) => {
    assert.match(await outcome(t, isSelfManaged, await bucket(t, null)), /^cannot restore: .* 403/);
  });

  test(
    `${cluster} waits for a backup that it cannot download`,
    needs('Unix sockets'),
    async (t) => {
      const location = await bucket(t, listing('<Contents><Key>a.db</Key></Contents>'));
      assert.match(await outcome(t, isSelfManaged, location), /^cannot restore: .*a\.db.* 403/);
    },
  );

  test(`${cluster} waits for a folder that it cannot read`, needs('Unix sockets'), async (t) => {
    const folder = await temporaryDirectory(t);
    // Unlike missing permissions, a link to itself also stops root.
    await symlink('a.db', join(folder, 'a.db'));
    assert.match(await outcome(t, isSelfManaged, folder), /^cannot restore: ELOOP/);
  });
}
