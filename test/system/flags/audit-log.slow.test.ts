import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { MAX_LIMITED_ENTRIES } from '../../../src/api/interceptors/audit.js';
import { command } from '../../unit/cli/in-process.js';
import { daemons, options } from './daemon.js';

const { folder, place, serving } = daemons();

test(
  '--audit-log has a line or a count for each call of an unauthenticated client',
  options,
  async () => {
    const [lone, path] = [await place('audited'), join(folder, 'audit.log')];
    const member = await serving(lone, [`--audit-log=${path}`, '--audit-log-level=all']);
    for (const line of ['user add root --no-password', 'auth enable']) {
      const flags = [`--endpoints=${lone.endpoint}`, '--command-timeout=1m'];
      const { code, stderr } = await command([...line.split(' '), ...flags]);
      assert.equal(code, 0, stderr);
    }
    for (let count = 0; count < MAX_LIMITED_ENTRIES + 20; count++) {
      const response = await fetch(`${lone.endpoint}/v3/kv/txn`, { method: 'POST', body: '{}' });
      assert.match(await response.text(), /"succeeded":true/);
    }
    member.signal('SIGTERM');
    assert.equal(await member.ended, 0);

    const lines = readFileSync(path, 'utf8').trim().split('\n');
    const entries = lines.map((line) => JSON.parse(line) as { method?: string; omitted?: number });
    const recorded = entries.filter(({ method }) => method?.endsWith('/Txn')).length;
    const omitted = entries.reduce((sum, entry) => sum + (entry.omitted ?? 0), 0);
    assert.ok(omitted > 0 && recorded <= MAX_LIMITED_ENTRIES, `${recorded} lines`);
    assert.equal(recorded + omitted, MAX_LIMITED_ENTRIES + 20);
  },
);
