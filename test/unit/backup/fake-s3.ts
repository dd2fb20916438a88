import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { setEnvironment } from '../../support/environment.js';

type Handler = (request: IncomingMessage, response: ServerResponse, body: Buffer) => unknown;

/** A web server until the end of the test. */
export async function serve(t: TestContext, handle: Handler): Promise<[string, Server]> {
  const server = createServer((request, response) => {
    void buffer(request).then((body) => handle(request, response, body));
  }).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return [`http://127.0.0.1:${(server.address() as AddressInfo).port}`, server];
}

const WITHOUT_ACCOUNT = {
  AWS_CONFIG_FILE: 'missing',
  AWS_SHARED_CREDENTIALS_FILE: 'missing',
  AWS_EC2_METADATA_DISABLED: 'true',
};

/** Replaces all variables of AWS and of proxies, and so the client, until the end of the test. */
export function setVariables(t: TestContext, variables: NodeJS.ProcessEnv): void {
  const names = Object.keys(process.env).filter((name) => /^AWS_|_PROXY$/i.test(name));
  const removed = Object.fromEntries(names.map((name) => [name, undefined]));
  setEnvironment(t, { ...removed, ...WITHOUT_ACCOUNT, ...variables });
}

export const KEYS = { AWS_ACCESS_KEY_ID: 'GK31', AWS_SECRET_ACCESS_KEY: 'hidden' };

/** The bucket `s3://b/` for small objects. Like one with Object Lock, it requires checksums. */
export async function fakeBucket(t: TestContext, variables: NodeJS.ProcessEnv = KEYS) {
  const objects = new Map<string, Buffer>();
  const requests: IncomingMessage[] = [];
  /** Each of these handlers answers one download instead of the bucket. */
  const faults: ((response: ServerResponse, content: Buffer) => unknown)[] = [];
  const [url] = await serve(t, (request, response, body) => {
    requests.push(request);
    const key = new URL(request.url ?? '', url).pathname.slice('/b/'.length);
    if (request.method === 'PUT') {
      const md5 = createHash('md5').update(body).digest('base64');
      if (request.headers['content-md5'] === md5) objects.set(key, body);
      else response.statusCode = 400;
    } else if (request.method === 'DELETE') {
      objects.delete(key);
    } else if (key === '') {
      const contents = [...objects].map(
        ([name, { length }]) => `<Contents><Key>${name}</Key><Size>${length}</Size></Contents>`,
      );
      response.write(`<ListBucketResult><Name>b</Name>${contents.join('')}</ListBucketResult>`);
    } else {
      const answer = faults.shift() ?? ((_, content) => response.end(content));
      return answer(response, objects.get(key) as Buffer);
    }
    return response.end();
  });
  setVariables(t, { AWS_ENDPOINT_URL_S3: url, ...variables });
  return { url, objects, requests, faults };
}
