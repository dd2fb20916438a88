// Members whose disks hang in a simulated cluster without writes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { probes } from '../../../src/api/http/probes.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { finding } from '../../../src/member/status/findings.js';
import { currentHealth } from '../../../src/member/status/health-check.js';
import type { Host } from '../../simulation/cluster.js';
import { Deployment, electionTimeoutMs } from './self-managed-cluster.js';

async function idleCluster(members = 3) {
  const deployment = await Deployment.start(undefined, members, 1, { members });
  const { sim } = deployment;
  await sim.pass(electionTimeoutMs);
  return {
    deployment,
    sim,
    hosts: deployment.voters as [Host, Host, Host],
    hangDisk: (host: Host, timeouts: number) => {
      host.volume.stalledUntilMs = sim.scheduler.nowMs + timeouts * electionTimeoutMs;
    },
    get: (host: Host, path: string) => {
      const probe = probes(sim.member(host), silentLogger, { successes: 0, failures: 0 }).get(path);
      assert.ok(probe);
      return sim.finish(path, probe(new URLSearchParams()));
    },
  };
}

test('the first probe finds that an idle cluster cannot commit', async () => {
  const { deployment, sim, hosts, hangDisk, get } = await idleCluster();
  const [leader, hanging, away] = hosts;
  deployment.kill(away);
  await sim.pass(2 * electionTimeoutMs);
  hangDisk(hanging, 10);
  for (const host of [hanging, leader]) {
    const { status, text } = await get(host, '/readyz');
    assert.equal(status, 503);
    assert.match(text, /^\[-\]commit failed: a majority of the voters cannot store entries$/m);
    assert.match((await get(host, '/health')).text, /"false","reason":"COMMIT ERROR:a majority/);
    assert.equal((await get(host, '/livez')).status, 200);
  }
  assert.equal(currentHealth(sim.member(leader).consensus)?.tolerance, -1);

  await sim.pass(10 * electionTimeoutMs);
  assert.equal((await get(leader, '/readyz')).status, 200);
  assert.equal(currentHealth(sim.member(leader).consensus)?.tolerance, 0);
});

test('the findings of a member show that its cluster cannot commit', async () => {
  const { deployment, sim, hosts, hangDisk } = await idleCluster();
  const [leader, second, third] = hosts;
  const { reporter } = sim.member(leader);
  const codes = () => reporter.findings().map(({ code }) => code);
  assert.deepEqual(codes(), []);

  deployment.kill(third);
  hangDisk(second, 5);
  await sim.finish('a check', reporter.describeMembers());
  assert.deepEqual(codes(), ['STALLED']);

  deployment.kill(second);
  await sim.until('the leader has stepped down', () => !sim.member(leader).isLeader);
  assert.deepEqual(codes(), ['NO_LEADER']);
  await sim.pass(10 * electionTimeoutMs);
  assert.deepEqual(codes(), ['NO_MAJORITY']);

  await deployment.restart([second]);
  assert.deepEqual(codes(), []);
});

test('a single member is not ready while its disk hangs', async () => {
  const { hosts, hangDisk, get } = await idleCluster(1);
  hangDisk(hosts[0], 10);
  assert.equal((await get(hosts[0], '/readyz')).status, 503);
});

test('a leader that has been suspended does not report a failure of the others', async () => {
  const { sim, hosts } = await idleCluster();
  const member = sim.member(hosts[0]);
  await sim.finish('a check', member.reporter.recentHealth());
  for (const host of hosts) host.pause();
  await sim.finish('the pause', sim.sleep(2 * electionTimeoutMs));
  assert.equal(currentHealth(member.consensus)?.tolerance, -1);
  const health = member.reporter.recentHealth();
  for (const host of hosts) sim.scheduler.resume(host);
  assert.ok(((await sim.finish('the next check', health))?.tolerance ?? -1) >= 0);
});

test('an idle cluster writes only when it is probed, and probes share an entry', async () => {
  const { sim, hosts, get } = await idleCluster();
  const { log } = sim.member(hosts[0]).consensus;
  const { lastIndex } = log;
  await sim.pass(6 * electionTimeoutMs);
  assert.equal(log.lastIndex, lastIndex);
  for (const host of hosts) {
    assert.equal((await get(host, '/readyz')).status, 200);
    await sim.pass(electionTimeoutMs);
  }
  assert.equal(log.lastIndex, lastIndex + 1);
});

test('the status names a member that answers and stores nothing', async () => {
  const { sim, hosts, hangDisk, get } = await idleCluster();
  const [leader, hanging, asked] = hosts;
  assert.equal((await get(asked, '/readyz')).status, 200);
  await sim.pass(electionTimeoutMs);
  hangDisk(hanging, 10);
  const members = await sim.finish('the status', sim.member(asked).reporter.describeMembers());
  assert.ok(members.every(({ status }) => status));
  assert.deepEqual(
    members.filter(({ isUnhealthy }) => isUnhealthy).map(({ id }) => id),
    [hanging.id],
  );
  assert.equal((await get(leader, '/readyz')).status, 200);
});

test('a voter cannot stop while the majority needs it', async () => {
  const { sim, hosts, hangDisk, get } = await idleCluster();
  const [, hanging, other] = hosts;
  assert.equal((await get(other, '/can-stop')).status, 200);
  await sim.pass(electionTimeoutMs);
  hangDisk(hanging, 10);
  assert.equal((await get(other, '/can-stop')).status, 503);
  assert.equal((await get(hanging, '/can-stop')).status, 200);
});

test('the leader cannot stop once its followers no longer hear each other', async () => {
  const { sim, hosts, get } = await idleCluster();
  const [leader, one, other] = hosts;
  sim.links.cut(one.index, other.index);
  assert.equal((await get(leader, '/can-stop')).status, 503);
  sim.heal();
  assert.equal((await get(leader, '/can-stop')).status, 200);
});

test('/can-stop names the missing voter, and no finding that needs a login', async () => {
  const { deployment, sim, hosts, get } = await idleCluster();
  const [leader, away] = hosts;
  sim.member(leader).reporter.certificateFindings = () => [
    finding('CERTIFICATE_EXPIRED', '/etc/private/cert.pem has expired'),
  ];
  deployment.kill(away);
  const { text } = await get(leader, '/can-stop');
  assert.match(text, /does not answer/);
  assert.doesNotMatch(text, /private/);
});

test('refuses a manual change that would depend on a hanging disk', async () => {
  const { sim, hosts, hangDisk } = await idleCluster();
  const [leader, hanging, other] = hosts;
  hangDisk(hanging, 10);
  const remove = ({ id }: Host) =>
    sim.finish('the change', sim.member(leader).membership.change({ kind: 'remove', id }));
  await assert.rejects(remove(other), { code: 'MEMBER_UNHEALTHY' });
  assert.equal((await remove(hanging)).length, 2);
});

test('without a leader, the status has the voters of the latest log', async () => {
  const { deployment, sim, hosts, hangDisk } = await idleCluster();
  const [leader, asked, removed] = hosts;
  const { consensus, membership } = sim.member(leader);
  // It never ends: its member is killed.
  void membership.change({ kind: 'remove', id: removed.id });
  await sim.until('the entry', () => consensus.configuration.voters.length === 2);
  hangDisk(leader, 60);
  deployment.kill(removed);
  await sim.until('its copy', () => sim.member(asked).consensus.configuration.voters.length === 2);
  deployment.kill(leader);
  await sim.pass(3 * electionTimeoutMs);
  assert.equal(sim.member(asked).members().length, 3);
  const members = await sim.finish('the status', sim.member(asked).reporter.describeMembers());
  assert.deepEqual(
    members.filter(({ isLearner }) => isLearner).map(({ id }) => id),
    [removed.id],
  );
});
