// The Helm chart under Kubernetes' API server and controllers. main.ts runs this file in namespaces
// of its own. The tests of a suite change one cluster, one after the other.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { filesIn } from '../../src/tls/certificate-folder.js';
import { command } from '../cli/in-process.js';
import { Counter } from './counter.js';
import { startKubernetes } from './kubernetes/cluster.js';
import { Release } from './release.js';
import { eventually, idsOf, leaderOf, type MemberStatus } from './support.js';

const kubernetes = await startKubernetes();

/** The names of the members that have an ID which they did not have earlier. */
function replaced(earlier: readonly MemberStatus[], now: readonly MemberStatus[]): string[] {
  return now.filter(({ id }) => !idsOf(earlier).includes(id)).map(({ member }) => member);
}

test('the API server accepts all values, under the restricted policy for pods', async () => {
  const release = new Release(kubernetes, 'other');
  await kubernetes.run('kubectl create namespace other');
  await kubernetes.run('kubectl label namespace other pod-security.kubernetes.io/warn=restricted');
  const values = '--values=test/deployments/other-values.yaml';
  const file = join(kubernetes.folder, 'other.yaml');
  writeFileSync(file, await release.run(`helm template raftkv config/helm ${values}`));
  await release.run(`kubectl apply --dry-run=server --warnings-as-errors --filename=${file}`);
});

describe('with storage', () => {
  const release = new Release(kubernetes, 'storage');
  let counter: Counter;

  before(async () => {
    await release.install();
    await release.settled(3);
    counter = await Counter.start({ endpoints: ['raftkv.storage.svc:2379'] });
  });

  after(async () => {
    await counter?.stop();
    await release.stop();
  });

  test('the pods spread over the zones, and each member knows its own', async () => {
    const members = await release.settled(3);
    assert.deepEqual(members.map(({ zone }) => zone).sort(), ['a', 'b', 'c']);
  });

  test('3, 7, 3 replicas', (t) =>
    counter.during(t, async () => {
      await release.upgrade('--set replicas=7');
      await release.settled(7);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
    }));

  test('a rolling update keeps the members', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      const first = release.pod('raftkv-0');
      await release.upgrade('--set options.snapshot-count=5000');
      assert.deepEqual(replaced(earlier, await release.settled(3)), []);
      assert.notEqual(release.pod('raftkv-0'), first);
    }));

  test('kill -9 of the leader', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      await release.pod(leaderOf(earlier)).kill({ restarts: true });
      assert.deepEqual(replaced(earlier, await release.settled(3)), []);
    }));

  test('the leader loses its volume', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      await release.loseVolumes(leaderOf(earlier));
      assert.deepEqual(replaced(earlier, await release.settled(3)), [leaderOf(earlier)]);
    }));

  test('a member with an old volume follows a leader that has joined after it stopped', (t) =>
    counter.during(t, async () => {
      await release.upgrade('--set replicas=4');
      await release.settled(4);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
      await release.loseVolumes('raftkv-2');
      const members = await release.settled(3);
      const { id = '' } = members.find(({ member }) => member === 'raftkv-2') ?? {};
      await release.pod(leaderOf(members)).exec('raftkv', 'move-leader', id);
      await release.upgrade('--set replicas=4');
      await release.settled(4);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
    }));

  test('all pods stop, and start again at other addresses', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      await release.stop();
      await release.upgrade('--set replicas=3');
      assert.deepEqual(replaced(earlier, await release.settled(3)), []);
    }));

  test('the disruption budget lets a drain evict one pod, not two', (t) =>
    counter.during(t, async () => {
      const evict = async (name: string) => {
        const path = `/api/v1/namespaces/storage/pods/${name}/eviction`;
        const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } };
        return (await kubernetes.api.send('POST', path, eviction)).status;
      };
      const evicted = release.pod('raftkv-1');
      await eventually(async () => assert.equal(await evict('raftkv-1'), 201));
      assert.equal(await evict('raftkv-2'), 429);
      await eventually(() => assert.notEqual(release.pod('raftkv-1'), evicted));
      await release.settled(3);
    }));

  test('two lost volumes of three: nothing is served until an operator decides', (t) =>
    counter.during(t, async () => {
      // The leader has all acknowledged increments.
      const earlier = await release.settled(3);
      const name = leaderOf(earlier);
      const survivor = release.pod(name);
      const lost = earlier.map(({ member }) => member).filter((member) => member !== name);
      const logged = survivor.log.length;
      await release.loseVolumes(...lost);
      const acknowledged = counter.acknowledged;

      await eventually(() => assert.match(survivor.log.slice(logged), /raftkv repair/));
      for (const { member } of earlier) {
        const pod = release.pod(member);
        const [{ livenessProbe, readinessProbe }] = pod.pod.spec.containers;
        await eventually(async () => assert.ok(await pod.passes(livenessProbe)));
        await assert.rejects(pod.exec('raftkv', 'get', 'counter'));
        assert.equal(await pod.passes(readinessProbe), false);
      }
      await assert.rejects(survivor.exec('raftkv', 'status'), /raftkv repair/);
      assert.equal(counter.acknowledged, acknowledged);

      // The steps of docs/how-to/kubernetes.md.
      await survivor.exec('raftkv', 'repair', '--yes');
      await release.settled(3);
    }));
});

describe('without storage', () => {
  const release = new Release(kubernetes, 'none');
  let counter: Counter;

  before(async () => {
    await release.install('--set storage.enabled=false');
    await release.settled(3);
    counter = await Counter.start({ endpoints: ['raftkv.none.svc:2379'] });
  });

  after(async () => {
    await counter?.stop();
    await release.stop();
  });

  test('a rolling update replaces every member', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      await release.upgrade('--set allowBootstrap=false');
      assert.equal(replaced(earlier, await release.settled(3)).length, 3);
    }));

  test('3, 7, 3 replicas', (t) =>
    counter.during(t, async () => {
      await release.upgrade('--set replicas=7');
      await release.settled(7);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
    }));

  test('3, 1, 3 replicas', (t) =>
    counter.during(t, async () => {
      await release.upgrade('--set replicas=1');
      await release.settled(1, 1);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
    }));

  test('kill -9 of the leader, and a new pod', (t) =>
    counter.during(t, async () => {
      const earlier = await release.settled(3);
      const leader = leaderOf(earlier);
      await release.pod(leader).kill({ restarts: false });
      await release.run(`kubectl delete pod ${leader}`);
      assert.deepEqual(replaced(earlier, await release.settled(3)), [leader]);
    }));
});

describe('from one replica', () => {
  const release = new Release(kubernetes, 'growing');
  let counter: Counter;

  before(async () => {
    await release.install('--set replicas=1,voters=1');
    await release.settled(1, 1);
    counter = await Counter.start({ endpoints: ['raftkv.growing.svc:2379'] });
  });

  after(async () => {
    await counter?.stop();
    await release.stop();
  });

  test('to 5 voters in one step, and then to 3', (t) =>
    counter.during(t, async () => {
      await release.upgrade('--set replicas=5,voters=5');
      await release.settled(5, 5);
      await release.upgrade('--set voters=3');
      await release.settled(5);
      await release.upgrade('--set replicas=3');
      await release.settled(3);
    }));
});

describe('with TLS and backups', () => {
  const release = new Release(kubernetes, 'secure');
  const endpoints = ['https://raftkv.secure.svc:2379'];
  const certs = mkdtempSync(join(tmpdir(), 'raftkv-certs-'));
  const client = filesIn(join(certs, 'app'));
  let counter: Counter;

  before(async () => {
    // The names that values.yaml asks for.
    const hosts = ['raftkv.secure.svc', 'raftkv-peers.secure.svc', '*.raftkv-peers.secure.svc'];
    const create = ['certs', 'create', `raftkv=${hosts.join()}`, '--clients=app', `--dir=${certs}`];
    const { stdout } = await command(create);
    await kubernetes.run('kubectl create namespace secure');
    await release.run(/^kubectl .*/m.exec(stdout)?.[0] ?? assert.fail(stdout));
    await release.install(
      '--set tls.existingSecret=raftkv-tls ' +
        '--set backups.enabled=true,backups.interval=10s,backups.retention=0',
    );
    await release.settled(3);
    const tls = { caFile: client.ca, certFile: client.cert, keyFile: client.key };
    counter = await Counter.start({ endpoints, tls });
  });

  after(async () => {
    await counter?.stop();
    await release.stop();
    rmSync(certs, { recursive: true });
  });

  test('clients need TLS and a certificate', async () => {
    const unreachable = { code: 'CLIENT_UNREACHABLE' };
    await assert.rejects(Counter.start({ endpoints: ['raftkv.secure.svc:2379'] }), unreachable);
    await assert.rejects(Counter.start({ endpoints, tls: { caFile: client.ca } }), unreachable);
  });

  test('metrics need no certificate', async () => {
    const metrics = await release.pod('raftkv-0').get('metrics', '/metrics');
    assert.match(metrics?.text ?? '', /^etcd_server_has_leader 1$/m);
  });

  test('a member that loses its volume joins again, and its backups remain', (t) =>
    counter.during(t, async () => {
      const backup = await eventually(async () => {
        const files = await release.pod('raftkv-2').exec('sh', '-c', 'ls /backups/*.db');
        return files.trim().split('\n').at(-1) ?? '';
      });
      const earlier = await release.settled(3);
      await release.loseVolumes('raftkv-2');
      assert.deepEqual(replaced(earlier, await release.settled(3)), ['raftkv-2']);
      await release.pod('raftkv-2').exec('raftkv', 'snapshot', 'status', backup);
    }));

  test('a cluster that loses all data volumes returns from its backups', async () => {
    await counter.stop();
    const exec = (...words: string[]) => release.pod('raftkv-0').exec(...words);
    const written = await exec('raftkv', 'put', 'saved', 'yes', '-w=json');
    const { revision } = (JSON.parse(written) as { header: { revision: number } }).header;
    await eventually(async () =>
      assert.match(await exec('ls', '/backups'), RegExp(`-r${revision}.db$`, 'm')),
    );
    await release.loseVolumes('raftkv-0', 'raftkv-1', 'raftkv-2');
    await eventually(async () => assert.match(await exec('raftkv', 'alarm', 'disarm'), /RESTORED/));
    await release.settled(3);
    assert.equal((await exec('raftkv', 'get', 'saved', '--print-value-only')).trim(), 'yes');
  });
});
