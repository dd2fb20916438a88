// Zones and the number of voters, as an operator sets and sees them.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../support/until.js';
import { type Replica, scenario, type Three } from '../../system/cluster/replicas.js';
import { command } from './in-process.js';

scenario('sets the number of voters, and shows zones', ['--bcrypt-cost=4'], async (replicas) => {
  const [first, second, third] = (await replicas.create(3)) as Three;
  const auditLog = join(replicas.directory, 'audit.log');
  const run = async (line: string) => {
    const environment = { RAFTKV_ENDPOINTS: `127.0.0.1:${first.clientPort}` };
    const { code, stdout, stderr } = await command(line.split(' '), { environment });
    return { code, text: stdout + stderr };
  };
  const shows = async (line: string, expected: RegExp) => {
    let text = '';
    await until('the command shows it', async () =>
      expected.test(({ text } = await run(line)).text),
    ).catch(() => assert.fail(`${line}: expected ${String(expected)}, found ${text}`));
  };
  const restart = async (replica: Replica, flags: readonly string[]) => {
    await replica.terminate();
    replicas.start(replica, flags);
    await replica.ready();
  };
  replicas.start(first, ['--voters=1', '--zone=a', `--audit-log=${auditLog}`]);
  for (const replica of [second, third]) replicas.start(replica, ['--voters=1', '--zone=b']);
  for (const replica of replicas.all) await replica.ready();
  await shows('status', /^cluster healthy: 1 of 1 members, quorum 1, 2 learners/m);
  await shows('status -w json', /"wantedVoters":1/);

  const even = await run('member set-voters 4');
  assert.equal(even.code, 128);
  assert.match(even.text, /odd number from 1 to 9, found 4: 4 voters survive no more .* than 3/);
  const url = `http://127.0.0.1:${first.clientPort}/v3/raftkv/set-voters`;
  assert.equal((await fetch(url, { method: 'POST', body: '{"voters":0}' })).status, 400);

  assert.equal((await run('member set-voters 3')).text, 'Number of voters set to 3 (was 1)\n');
  await replicas.hasVoters(3);
  const described = await fetch(url.replace('set-voters', 'members'), {
    method: 'POST',
    body: '{}',
  });
  assert.match(await described.text(), /"voters":\["\d+","\d+","\d+"\].*"wanted_voters":3/);
  await shows('status', /^r1 +\w+ +\S+ +a +(leader|follower) /m);
  await shows('status', /^zone a: 1 voter; the cluster can tolerate losing it$/m);
  await shows('doctor', /^warning +zones +zone b: 2 voters; the cluster cannot tolerate/m);
  await shows('status', /^the cluster is set to 3 voters, but --voters is 1 at r1, r2, r3; /m);
  await second.until('logs its option', async () => /differs from --voters/.test(second.log));
  await until('the audit log has the call', () =>
    /SetVoters.*"OK".*"voters":"3"/.test(readFileSync(auditLog, 'utf8')),
  );

  await restart(third, ['--voters=5', '--zone=c']);
  await shows('status', /^zone c: 1 voter; the cluster can tolerate losing it$/m);
  await shows('doctor', /^warning +voters +the cluster is set to 3 voters, .* is 5 at r3; /m);

  // A changed value in the Helm chart has the same effect.
  for (const replica of [second, first]) await restart(replica, ['--voters=5']);
  await shows('status -w json', /"wantedVoters":5/);

  for (const line of ['user add root:pw', 'user add app:pw', 'auth enable']) {
    assert.equal((await run(line)).code, 0);
  }
  assert.match((await run('member set-voters 5 --user=app:pw')).text, /permission denied/);
  const { text } = await run('member set-voters 7 --user=root:pw');
  assert.match(text, /\(was 5\)\nThe cluster has 3 members: start 4 more\n$/);
});
