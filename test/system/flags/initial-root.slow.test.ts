import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../support/until.js';
import { daemons, options, raftkv } from './daemon.js';

const { folder, place, serving, start } = daemons();

test(
  '--initial-root-password-file: no request is served before authentication is enabled',
  options,
  async () => {
    const lone = await place('closed');
    const [file, backups] = [join(folder, 'password'), join(folder, 'backups')];
    writeFileSync(file, 'a secret\n');
    mkdirSync(backups);
    // The cost makes the creation of root last longer than a request.
    const flags = [`--initial-root-password-file=${file}`, '--bcrypt-cost=11'];
    const managed = [`--join=127.0.0.1:${lone.peer}`, '--voters=1', `--backup-dir=${backups}`];
    const member = start([...lone.args, ...flags, ...managed]);

    const body = JSON.stringify({ key: 'YQ==', value: 'YQ==' });
    let answer = '';
    await until('the member answers a put', async () => {
      const put = fetch(`${lone.endpoint}/v3/kv/put`, { method: 'POST', body });
      const response = await put.catch(() => null);
      answer = (await response?.text()) ?? '';
      return response !== null && response.status !== 503;
    });
    assert.match(answer, /user name is empty/);

    await member.said(/ready to serve client requests/);
    await member.said(/wrote backup/);
    for (const path of ['/livez', '/readyz', '/health']) {
      assert.equal((await fetch(lone.endpoint + path)).status, 200, path);
    }
    const status = await raftkv([
      'status',
      '--endpoints',
      lone.endpoint,
      '--user',
      'root:a secret',
    ]);
    assert.equal(status.code, 0, status.stderr);

    writeFileSync(file, '\n');
    const check = await raftkv(['config', 'check', ...flags]);
    assert.match(check.stderr, /must have one line of 1 to 72 bytes/);
  },
);

test(
  '--initial-root-password-file: restored data without authentication are not served',
  options,
  async () => {
    const [origin, lone] = [await place('origin'), await place('restored')];
    const [file, backup] = [join(folder, 'password'), join(folder, 'open.db')];
    writeFileSync(file, 'a secret\n');
    await serving(origin);
    await raftkv(['role', 'add', 'reader', '--endpoints', origin.endpoint]);
    await raftkv(['snapshot', 'save', backup, '--endpoints', origin.endpoint]);

    const flags = [`--initial-root-password-file=${file}`, `--restore-from=${backup}`];
    const refusing = start([...lone.args, ...flags]);
    await refusing.said(/cannot enable it.*auth enable|ready to serve/);
    assert.doesNotMatch(refusing.stderr, /ready to serve/);
    assert.equal(await refusing.ended, 2);

    // As the message advises.
    const open = await serving(lone);
    for (const line of ['user add root:other', 'auth enable']) {
      const { code, stderr } = await raftkv([...line.split(' '), '--endpoints', lone.endpoint]);
      assert.equal(code, 0, stderr);
    }
    await open.kill();
    await serving(lone, flags);
  },
);
