// Faults that a real store cannot produce on demand. test/system/deployments/s3.ts uses a real
// store.
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { BackupBucket } from '../../../src/backup/stores/bucket.js';
import { settle } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { KEYS, serve, setVariables } from './fake-s3.js';

/** A store that gives these responses in order, and then none. */
async function scripted(t: TestContext, ...responses: [status: number, body: string][]) {
  const requests: string[] = [];
  const [AWS_ENDPOINT_URL] = await serve(t, (request, response) => {
    requests.push(`${request.method} ${request.url}`);
    const [status, body] = responses.shift() ?? [];
    if (status !== undefined) response.writeHead(status).end(body);
    else if (request.method === 'DELETE') response.end();
  });
  setVariables(t, { ...KEYS, AWS_ENDPOINT_URL, AWS_SESSION_TOKEN: 'hidden' });
  const stopping = new AbortController();
  return { bucket: new BackupBucket('b', 'p/', stopping.signal), requests, stopping };
}

const BEGUN =
  '<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>';

const page = (key: string, rest = '') =>
  `<ListBucketResult xmlns="x">${rest}<Contents><Key>p/${key}</Key></Contents></ListBucketResult>`;

test('a listing reads all pages, and repeats a request after a status 5xx', async (t) => {
  const more = '<IsTruncated>true</IsTruncated><NextContinuationToken>a+b</NextContinuationToken>';
  const { bucket, requests } = await scripted(
    t,
    [200, page('a&amp;&#x62;.db', more)],
    [503, ''],
    [200, page('c.db')],
  );
  assert.deepEqual(
    (await bucket.list()).map(({ name }) => name),
    ['a&b.db', 'c.db'],
  );
  assert.match(requests[2] ?? '', /[?&]continuation-token=a%2Bb(&|$)/);
});

const errorOf = (code: string) => `<Error><Code>${code}</Code></Error>`;

test('a request is repeated after a timeout or throttling, but not after a refusal', async (t) => {
  for (const code of [
    'RequestTimeout',
    'ExpiredToken',
    'RequestLimitExceeded',
    'ClientDisconnect',
    'BadDigest',
  ]) {
    const { bucket } = await scripted(t, [400, errorOf(code)], [200, page('a.db')]);
    assert.equal((await bucket.list()).length, 1, code);
  }
  const { bucket } = await scripted(t, [403, errorOf('AccessDenied')], [200, page('a.db')]);
  await assert.rejects(bucket.list(), /403 AccessDenied.*AWS_ variables or ~\/\.aws/);
});

test('a request that is refused for its time is repeated with the time of the store', async (t) => {
  const [AWS_ENDPOINT_URL] = await serve(t, ({ headers }, response) => {
    response.setHeader('date', 'Sat, 01 Jan 2000 12:00:00 GMT');
    if (String(headers['x-amz-date']).startsWith('20000101T')) response.end(page('a.db'));
    else response.writeHead(403).end(errorOf('RequestTimeTooSkewed'));
  });
  setVariables(t, { ...KEYS, AWS_ENDPOINT_URL });
  assert.equal((await new BackupBucket('b', 'p/', t.signal).list()).length, 1);
});

test('an error names the region of the bucket, if the request was for another one', async (t) => {
  let status = 301;
  const [AWS_ENDPOINT_URL] = await serve(t, (_request, response) =>
    response.writeHead(status, { 'x-amz-bucket-region': 'eu-west-1' }).end(errorOf('Refused')),
  );
  setVariables(t, { ...KEYS, AWS_ENDPOINT_URL });
  const list = () => new BackupBucket('b', 'p/', t.signal).list();
  for (status of [301, 400]) {
    await assert.rejects(list(), /is in the region eu-west-1, not us-east-1: set AWS_REGION/);
  }
  status = 403;
  process.env['AWS_REGION'] = 'eu-west-1';
  await assert.rejects(list(), /^(?!.*region).*403 Refused/);
});

test('if the reply that completes an upload is lost, the object decides the outcome', async (t) => {
  const content = Buffer.alloc(9 << 20, 'new');
  let stored: Buffer | null = content;
  let completions = 0;
  const [AWS_ENDPOINT_URL] = await serve(t, ({ method, url = '' }, response) => {
    if (method === 'GET' && stored) response.end(stored);
    else if (method === 'GET') response.writeHead(404).end(errorOf('NoSuchKey'));
    else if (method !== 'POST') response.end();
    else if (!url.includes('uploadId')) response.end(BEGUN);
    else if (completions++ === 0) response.destroy();
    else response.writeHead(404).end(errorOf('NoSuchUpload'));
  });
  setVariables(t, { ...KEYS, AWS_ENDPOINT_URL });
  const bucket = new BackupBucket('b', 'p/', t.signal);
  const verified: boolean[] = [];
  const write = () =>
    bucket.write('f', Readable.from([content]), 0, async (chunks) => {
      verified.push(content.equals(await buffer(chunks)));
    });
  assert.equal(await write(), content.length);
  assert.deepEqual(verified, [true]);

  // The store gives the same answer for an upload that somebody has aborted.
  await assert.rejects(write(), /404 NoSuchUpload/);
  [completions, stored] = [0, Buffer.alloc(content.length, 'old')];
  await assert.rejects(write(), /cannot be read back: the object differs from the upload/);
  [completions, stored] = [0, null];
  await assert.rejects(write(), /cannot be read back: .*404 NoSuchKey/);
});

test('a listing fails if the store repeats a page', async (t) => {
  const more = '<IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken>';
  const same: [number, string] = [200, page('a.db', more)];
  const { bucket } = await scripted(t, same, same, [200, page('b.db')]);
  await assert.rejects(bucket.list(), { code: 'STORAGE_BUCKET', message: /repeats a page/ });
});

test('a listing fails if it does not end', async (t) => {
  const pages = Array.from({ length: 40 }, (_, index): [number, string] => {
    const more = `<IsTruncated>true</IsTruncated><NextContinuationToken>${index}</NextContinuationToken>`;
    return [200, page('a.db', `${more}<Name>${'b'.repeat(2 << 20)}</Name>`)];
  });
  const { bucket } = await scripted(t, ...pages, [200, page('b.db')]);
  await assert.rejects(bucket.list(), /the listing has not ended after 32 files/);
});

test('an error has the explanation of the store, without secrets', async (t) => {
  const message = '<Message>The token &quot;hidden&quot;\nhas expired.</Message>';
  const { bucket } = await scripted(t, [400, `<Error><Code>Expired</Code>${message}</Error>`]);
  await assert.rejects(bucket.list(), /with 400 Expired: The token "\.\.\." has expired; check/);
});

test('a slow upload keeps reading the backup, so that the member does not end it', async (t) => {
  const { bucket, requests, stopping } = await scripted(t, [200, BEGUN]);
  t.mock.timers.enable({ apis: ['setInterval'] });
  let reads = 0;
  async function* endless(): AsyncIterable<Buffer> {
    for (; ; reads++) yield await Promise.resolve(Buffer.alloc(1 << 18));
  }
  const written = bucket.write('f', endless(), 0, () => assert.fail());
  await until('the first part waits for its answer', () => requests.length === 2);
  const [first, seen] = [reads, [] as number[]];
  for (let pauses = 0; pauses < 20; pauses++) {
    t.mock.timers.tick(20_000);
    await settle();
    seen.push(reads - first);
  }
  assert.deepEqual([...seen.slice(0, 3), seen.at(-1)], [2, 4, 6, 32], 'but one part at most');
  stopping.abort();
  await assert.rejects(written, { name: 'AbortError' });
});

test('an unexpected response never counts as an empty bucket, and no error shows a secret', async (t) => {
  const { bucket } = await scripted(
    t,
    [200, '<html>Welcome</html>'],
    [200, '<html>Not XML<br></html>'],
    [200, ''],
    [200, '<ListBucketResult><Name>b</Name>'],
    [200, '<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>'],
    [404, '<Error><Code>NoSuchBucket</Code></Error>'],
    [301, ''],
    [403, '<Error><Code>InvalidToken</Code><Token-0>hidden</Token-0></Error>'],
  );
  const noListing = Array<RegExp>(5).fill(/is this an S3 server/);
  for (const expected of [...noListing, /NoSuchBucket/, /301/, /^(?!.*hidden).*403/]) {
    await assert.rejects(bucket.list(), { code: 'STORAGE_BUCKET', message: expected });
  }
});

test('an upload that fails with the status 200 is discarded', async (t) => {
  const { bucket, requests } = await scripted(
    t,
    [200, BEGUN],
    [200, ''],
    [200, ''],
    ...Array<[number, string]>(3).fill([200, '<Error><Code>InternalError</Code></Error>']),
    [204, ''],
  );
  const chunks = Readable.from([Buffer.alloc(9 << 20)]);
  await assert.rejects(
    bucket.write('f', chunks, 0, () => assert.fail()),
    /InternalError/,
  );
  assert.match(requests.at(-1) ?? '', /^DELETE \/b\/p\/f\?.*uploadId=u/);
});

test('stopping does not wait for a store that does not respond', async (t) => {
  const { bucket, requests, stopping } = await scripted(t);
  const listing = bucket.list();
  await until('the request arrives', () => requests.length > 0);
  stopping.abort();
  await assert.rejects(listing, { name: 'AbortError' });
});
