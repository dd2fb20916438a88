// Runs the script in the Compose file. test/system/deployments runs the whole file on a Docker
// engine.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';
import { openPeerSecret } from '../../../src/config/peer-secret.js';
import { silentLogger } from '../../../src/lib/logger.js';

const read = (name: string): string =>
  readFileSync(fileURLToPath(new URL(`../../../config/${name}`, import.meta.url)), 'utf8');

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
          .replace(/exec raftkv server[^]*/, `cp "$secret" ${folder}/used-by-${name}`),
      );
      return run(command, { RAFTKV_PEER_SECRET_FILE: file });
    };
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map(start)), [0, 0, 0]);
    assert.equal(await start('a'), 0, 'when it is restarted');
    const options = { peerSecretFile: file, peerSecretOptional: false };
    const secrets = (await (await openPeerSecret(options, silentLogger))?.keys()) ?? [];
    assert.equal(secrets.length, 1);
    for (const name of ['a', 'b', 'c']) {
      assert.equal(
        readFileSync(join(folder, `used-by-${name}`), 'utf8').trim(),
        secrets[0]?.secret,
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
