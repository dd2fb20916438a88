// The Helm chart under Kubernetes' API server and controllers. The tests of a suite change one
// cluster, one after the other.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { connect } from '../../../src/client.js';
import { filesIn } from '../../../src/tls/certificate-folder.js';
import { eventually, shell } from '../../support/programs.js';
import { api, folder } from './kubernetes/cluster.js';
import { Release } from './release.js';
import { assertReplaced, assertReturnsFromBackup, type Members, testUnderLoad } from './support.js';

/** The number of the leader's pod. */
const leaderIn = (members: Members) => members.findIndex(({ role }) => role === 'leader');

test('the API server accepts all values, under the restricted policy for pods', async () => {
  await api.run(`kubectl create namespace other
    kubectl label namespace other pod-security.kubernetes.io/warn=restricted
    helm template raftkv config/helm --values=test/system/deployments/other-values.yaml --namespace=other |
      kubectl apply --dry-run=server --warnings-as-errors --filename=- --namespace=other`);
});

describe('with storage', () => {
  const release = Release.inSuite('storage', (release) => release.scale(3));

  test('the pods spread over the zones, and each member knows its own', async () => {
    const members = await release.settled();
    assert.deepEqual(members.map(({ zone }) => zone).sort(), ['a', 'b', 'c']);
  });

  release.plannedChange('3, 7, 3 replicas', () => release.scale(7, 3));

  release.plannedChange('a rolling update keeps the members', async () => {
    const earlier = await release.settled();
    const first = release.pod(0);
    await release.set('options.snapshot-count=5000');
    assertReplaced(earlier, await release.settled());
    assert.ok(first.isTerminating);
  });

  release.change('the leader loses its volume', async () => {
    const earlier = await release.settled();
    const leader = leaderIn(earlier);
    await release.loseVolumes(leader);
    assertReplaced(earlier, await release.settled(), `raftkv-${leader}`);
  });

  release.change(
    'a member with an old volume follows a leader that has joined after it stopped',
    async () => {
      await release.scale(4, 3);
      await release.loseVolumes(2);
      const members = await release.settled();
      await release.pod(leaderIn(members)).exec(`raftkv move-leader ${members[2]?.id}`);
      await release.scale(4, 3);
    },
  );

  release.change('all pods stop, and start again at other addresses', async () => {
    const earlier = await release.settled();
    await release.set('replicas=0');
    await release.run('kubectl wait --for=delete pod raftkv-0 raftkv-1 raftkv-2 --timeout=5m');
    await release.set('replicas=3');
    assertReplaced(earlier, await release.settled());
  });

  release.plannedChange('the disruption budget lets a drain evict one pod, not two', async () => {
    const evict = (name: string) =>
      api.send('POST', `/api/v1/namespaces/storage/pods/${name}/eviction`, { metadata: { name } });
    const evicted = release.pod(1);
    await eventually(() => evict('raftkv-1'));
    await assert.rejects(evict('raftkv-2'), /disruption budget/);
    await eventually(() => assert.notEqual(release.pod(1), evicted));
    await release.settled();
  });

  release.change(
    'after two of three volumes are lost, nothing is served until an operator decides',
    async (increments) => {
      // The leader has all acknowledged increments.
      const leader = leaderIn(await release.settled());
      const survivor = release.pod(leader);
      const logged = survivor.log.length;
      await release.loseVolumes((leader + 1) % 3, (leader + 2) % 3);
      const { count } = increments;

      await eventually(() => assert.match(survivor.log.slice(logged), /raftkv repair/));
      for (const pod of release.pods) {
        const [{ livenessProbe, readinessProbe }] = pod.pod.spec.containers;
        await eventually(async () => assert.ok(await pod.passes(livenessProbe)));
        await assert.rejects(pod.exec('raftkv get key'));
        assert.equal(await pod.passes(readinessProbe), false);
      }
      await assert.rejects(survivor.exec('raftkv status'), /raftkv repair/);
      assert.equal(increments.count, count);

      // The steps of docs/how-to/kubernetes.md.
      await survivor.exec('raftkv repair --yes');
      await release.settled();
    },
  );
});

describe('without storage', () => {
  const release = Release.inSuite('none', async (release) => {
    await release.set('storage.enabled=false');
    await release.settled();
  });

  release.plannedChange('a rolling update replaces every member', async () => {
    const earlier = await release.settled();
    await release.set('allowBootstrap=false');
    assertReplaced(earlier, await release.settled(), 'raftkv-0', 'raftkv-1', 'raftkv-2');
  });

  release.plannedChange('3, 7, 3, 1, 3 replicas', () => release.scale(7, 3, 1, 3));

  release.change('kill -9 of the leader, and a new pod', async () => {
    const earlier = await release.settled();
    const leader = leaderIn(earlier);
    await release.pod(leader).kill();
    await release.run(`kubectl delete pod raftkv-${leader}`);
    assertReplaced(earlier, await release.settled(), `raftkv-${leader}`);
  });
});

describe('from one replica', () => {
  const release = Release.inSuite('growing', async (release) => {
    await release.set('replicas=1,voters=1');
    await release.settled(1);
  });

  release.plannedChange('to 5 voters in one step, and then to 3', async () => {
    await release.set('replicas=5,voters=5');
    await release.settled(5, 5);
    await release.set('voters=3');
    await release.settled(5);
    await release.scale(3);
  });
});

describe('with TLS and backups', () => {
  const endpoints = ['https://raftkv.secure.svc:2379'];
  const certs = join(folder, 'certs');
  const { ca: caFile, cert: certFile, key: keyFile } = filesIn(join(certs, 'app'));
  const release = Release.inSuite('secure', async (release) => {
    // The names that values.yaml asks for.
    const hosts = 'raftkv.secure.svc,raftkv-peers.secure.svc,*.raftkv-peers.secure.svc';
    const advice = await shell(
      `bin/raftkv certs create 'raftkv=${hosts}' --clients=app --dir=${certs}`,
    );
    await release.run(/^kubectl .*/m.exec(advice)?.[0] ?? assert.fail(advice));
    await release.set(
      'tls.existingSecret=raftkv-tls,backups.enabled=true,backups.interval=10s,backups.retention=0',
    );
    await release.settled();
  });

  test('clients need TLS and a certificate, and metrics need none', async () => {
    const unreachable = { code: 'CLIENT_UNREACHABLE' };
    await assert.rejects(connect({ endpoints: ['raftkv.secure.svc:2379'] }), unreachable);
    await assert.rejects(connect({ endpoints, tls: { caFile } }), unreachable);
    const { text } = await release.pod(0).get('metrics', '/metrics');
    assert.match(text, /^etcd_server_has_leader 1$/m);
  });

  const clients = { endpoints, tls: { caFile, certFile, keyFile } };
  testUnderLoad(
    'a member that loses its volume joins again, and its backups remain',
    clients,
    async () => {
      const [backup] = (await eventually(() => release.exec('ls /backups/*.db'))).split('\n');
      const earlier = await release.settled();
      await release.loseVolumes(0);
      assertReplaced(earlier, await release.settled(), 'raftkv-0');
      await release.exec(`raftkv snapshot status ${backup}`);
    },
  );

  test('a cluster that loses all data volumes is restored from its backups', () =>
    assertReturnsFromBackup(release.exec, async () => {
      await release.loseVolumes(0, 1, 2);
      await eventually(async () =>
        assert.match(await release.exec('raftkv alarm disarm'), /RESTORED/),
      );
      await release.settled();
    }));
});
