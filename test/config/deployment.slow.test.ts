// Runs the scripts in the Compose file and in the manifest for Kubernetes.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parse, parseAllDocuments } from 'yaml';
import { readPeerSecret } from '../../src/config/peer-secret.js';

const read = (name: string): string =>
  readFileSync(fileURLToPath(new URL(`../../config/${name}`, import.meta.url)), 'utf8');

/** Resolves to the exit code. */
function run(command: readonly string[], environment: NodeJS.ProcessEnv): Promise<number | null> {
  const [program = '', ...args] = command;
  const child = spawn(program, args, {
    stdio: ['ignore', 'inherit', 'inherit'],
    env: { ...process.env, ...environment },
  });
  return new Promise((resolve) => child.once('close', resolve));
}

test('the members of the Compose file create one secret for all of them', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-compose-'));
  try {
    const { 'x-member': member } = parse(read('../docker-compose.yml')) as {
      'x-member': { entrypoint: string[] };
    };
    const file = join(folder, 'peer-secret');
    const start = (name: string) => {
      // Compose replaces $$. Instead of a member, this prints the secret that it would use.
      const command = member.entrypoint.map((word) =>
        word
          .replaceAll('$$', '$')
          .replace('exec raftkv server', `cp "$secret" ${folder}/used-by-${name}`),
      );
      return run(command, { RAFTKV_NAME: name, RAFTKV_PEER_SECRET_FILE: file });
    };
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map(start)), [0, 0, 0]);
    assert.equal(await start('a'), 0, 'when it is restarted');
    const { secrets } = readPeerSecret({ peerSecretFile: file, peerSecretOptional: false }, '') ?? {
      secrets: [],
    };
    assert.equal(secrets.length, 1);
    for (const name of ['a', 'b', 'c']) {
      assert.equal(
        readFileSync(join(folder, `used-by-${name}`), 'utf8').trim(),
        String(secrets[0]),
      );
    }
    assert.equal(statSync(file).mode & 0o777, 0o600);
    assert.deepEqual(readdirSync(folder).sort(), [
      'peer-secret',
      'used-by-a',
      'used-by-b',
      'used-by-c',
    ]);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('the job of the manifest for Kubernetes creates a secret that members accept', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-kubernetes-'));
  const requests: { url: string | undefined; authorization: string | undefined; body: string }[] =
    [];
  const answers = [201, 409, 403];
  const api = createServer((request, response) => {
    let body = '';
    request.on('data', (chunk: Buffer) => (body += chunk.toString()));
    request.on('end', () => {
      requests.push({ url: request.url, authorization: request.headers.authorization, body });
      response.writeHead(answers[requests.length - 1] ?? 500).end('{}');
    });
  });
  await new Promise<void>((resolve) => api.listen(0, '127.0.0.1', resolve));
  try {
    writeFileSync(join(folder, 'namespace'), 'apps');
    writeFileSync(join(folder, 'token'), 'abc');
    const job = parseAllDocuments(read('kubernetes/raftkv.yaml'))
      .map(
        (document) =>
          document.toJS() as { kind: string; spec: { template: { spec: { containers: Job[] } } } },
      )
      .find(({ kind }) => kind === 'Job');
    const command = (job?.spec.template.spec.containers[0]?.command ?? []).map((word) =>
      word
        .replace(
          'https://kubernetes.default.svc',
          `http://127.0.0.1:${(api.address() as AddressInfo).port}`,
        )
        .replace('/var/run/secrets/kubernetes.io/serviceaccount', folder),
    );
    assert.equal(await run(command, {}), 0);
    assert.equal(await run(command, {}), 0, 'when it exists already');
    assert.notEqual(await run(command, {}), 0, 'without permission');
    const [first] = requests;
    assert.equal(first?.url, '/api/v1/namespaces/apps/secrets');
    assert.equal(first.authorization, 'Bearer abc');
    const { metadata, stringData } = JSON.parse(first.body) as {
      metadata: Named;
      stringData: { secret: string };
    };
    assert.equal(metadata.name, 'raftkv-peer');
    const file = join(folder, 'secret');
    writeFileSync(file, stringData.secret);
    assert.ok(readPeerSecret({ peerSecretFile: file, peerSecretOptional: false }, ''));
  } finally {
    api.close();
    rmSync(folder, { recursive: true });
  }
});

interface Job {
  readonly command: readonly string[];
}

interface Named {
  readonly name: string;
}
