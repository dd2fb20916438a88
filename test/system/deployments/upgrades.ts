// Upgrades of the Helm chart that go wrong, with Helm and without, and the chart as a dependency.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { generateIdentity } from 'age-encryption';
import { connect } from '../../../src/client.js';
import { eventually, shell, succeeds } from '../../support/programs.js';
import { folder } from './kubernetes/cluster.js';
import type { PodWorker } from './kubernetes/kubelet.js';
import { OPEN, Release } from './release.js';
import { assertReplaced, plainRequests } from './support.js';
import { writeUmbrella } from './umbrella.js';

/** 1.0.0-rc.6. */
const PREVIOUS_RELEASE = 'b3013d0d890ad25749e2288b717e40a4bd819ed8';
/** It passes the check of the configuration, but no pod has this address. */
const CANNOT_LISTEN = '--set options.listen-peer-urls=http://192.0.2.7:2380';
/** Longer than the updater waits before it replaces a pod that is down. */
const WATCH_MS = 15_000;

const stopped = (pods: readonly PodWorker[]) => pods.filter((pod) => pod.isTerminating);

const updaterLogs = (release: Release, expected: RegExp) =>
  eventually(() => assert.match(release.pod('updater').log, expected));

/** Waits until the updater has logged `reason`. Until some time after that, no pod may stop. */
async function assertStopsNone(release: Release, pods: readonly PodWorker[], reason: RegExp) {
  await updaterLogs(release, reason);
  await sleep(WATCH_MS);
  assert.deepEqual(stopped(pods), []);
}

async function assertQuota(release: Release, bytes: number): Promise<void> {
  for (const pod of release.pods) {
    const { text } = await pod.get('metrics', '/metrics');
    assert.equal(Number(/^\w+quota_backend_bytes (.*)/m.exec(text)?.[1]), bytes);
  }
}

const upgrade = (release: Release, flags = '') =>
  release.run(`helm upgrade --install --reset-values raftkv config/helm ${OPEN} ${flags}`);

/** Applies what `helm template` prints, as Argo CD does. Helm knows nothing of the cluster. */
const apply = (release: Release, flags = '') =>
  release.run(
    `helm template raftkv config/helm -n ${release.namespace} ${OPEN} ${flags} | ` +
      'kubectl apply --filename=-',
  );

/** The tests for both ways to deploy. Returns the release for further ones. */
function testDeploys(namespace: string, deploy: typeof upgrade): Release {
  const release = Release.inSuite(namespace, async (release) => {
    await deploy(release);
    await release.settled();
  });

  release.plannedChange('a configuration that the server rejects stops no pod', async () => {
    const { pods } = release;
    await deploy(release, '--set options.quota-backend-bytes=4Gigs');
    await assertStopsNone(release, pods, /expected a size[^]*stopping no pod/);
    await deploy(release);
    await release.settled(3, 3, /^\w+\/raftkv-updater/);
    assert.deepEqual(stopped(pods), []);
  });

  release.change(
    'while a node is down, no other pod stops, and then the upgrade continues',
    async () => {
      const others = release.pods.slice(1);
      await release.pod(0).failNode(async () => {
        await deploy(release, '--set options.quota-backend-bytes=4Gi');
        await assertStopsNone(release, others, /waiting: raftkv-0 does not answer/);
        await release.pod(1).exec('raftkv put written yes');
      });
      await release.settled();
      await assertQuota(release, 2 ** 32);
    },
  );
  return release;
}

describe('a healthy cluster', () => {
  const release = Release.inSuite('healthy', (release) => release.scale(3));

  for (const round of [1, 2, 3, 4, 5]) {
    release.plannedChange(`upgrade ${round} of five in a row`, async () => {
      const { pods } = release;
      const url = 'http://raftkv.healthy.svc:2379/v3/kv/put';
      const puts = plainRequests('POST', url, { key: btoa('plain') });
      try {
        await upgrade(release, `--set options.snapshot-count=${5000 + round} --wait`);
        // DNS still has the old address of this pod.
        await release.exec('raftkv status');
      } finally {
        await puts.stop();
      }
      assert.deepEqual(stopped(pods), pods);
    });
  }
});

describe('helm upgrade', () => {
  const release = testDeploys('helm', upgrade);

  release.plannedChange(
    'a member that cannot start ends the upgrade, and a rollback replaces it',
    async () => {
      const others = release.pods.slice(0, 2);
      await assert.rejects(upgrade(release, `${CANNOT_LISTEN} --wait --timeout=10s`));
      await assertStopsNone(release, others, /waiting: raftkv-2 does not answer/);
      await release.run('helm rollback raftkv');
      await release.settled(3, 3, /^helm\/raftkv-2 /);
      assert.deepEqual(stopped(others), []);
    },
  );

  release.change('an upgrade mends a cluster in which no member can start', async () => {
    await upgrade(release, CANNOT_LISTEN);
    await updaterLogs(release, /waiting: raftkv-2 does not/);
    await release.run('kubectl delete pod raftkv-0 raftkv-1');
    await updaterLogs(release, /raftkv-0 does not answer/);
    await upgrade(release);
    await release.settled(3, 3, /^helm\/raftkv-\d /);
  });

  release.plannedChange('a rollback from five voters to three keeps the majority', async () => {
    await release.set('replicas=5,voters=5');
    await release.settled(5, 5);
    const { pods } = release;
    await release.run('helm rollback raftkv');
    await assertStopsNone(release, pods, /raftkv-2 cannot be spared.*member set-voters/);
    await release.exec('raftkv member set-voters 3');
    await release.settled();
    assert.deepEqual(stopped(pods), pods);
  });

  release.plannedChange(
    'kubectl rollout restart also replaces a pod that kubectl scale has added',
    async () => {
      await release.run('kubectl scale statefulset/raftkv --replicas=4');
      await release.settled(4);
      const pods = [...release.pods, release.pod(3)];
      await release.run('kubectl rollout restart statefulset/raftkv');
      await eventually(() => assert.deepEqual(stopped(pods), pods));
      await release.settled(4);
    },
  );
});

describe('helm template and kubectl apply', () => {
  const release = testDeploys('applied', apply);

  release.change(
    'a pod that is down is replaced first, also on the way back to earlier values',
    async () => {
      await release.pod(0).kill();
      await apply(release);
      await release.settled();
      const order = release.pod('updater').log.match(/(?<=replacing )raftkv-\d/g);
      assert.deepEqual(order, ['raftkv-0', 'raftkv-2', 'raftkv-1']);
      await assertQuota(release, 2 ** 31);
    },
  );

  release.plannedChange('a new number of voters reaches the cluster', async () => {
    await apply(release, '--set replicas=5,voters=5');
    await release.settled(5, 5);
  });
});

describe('without storage', () => {
  const release = Release.inSuite('temporary', (release) => release.set('storage.enabled=false'));

  test('an upgrade does not touch the last copy of the data', async () => {
    await release.settled();
    const survivor = release.pod(2);
    await survivor.exec('raftkv put kept yes');
    await Promise.all([release.pod(0).kill(), release.pod(1).kill()]);
    await release.run('kubectl wait --for=condition=Ready=false pod/raftkv-2 --timeout=5m');
    await release.set('options.snapshot-count=5000');
    await assertStopsNone(release, [survivor], /run `raftkv repair`/);
    await survivor.exec('raftkv repair --yes');
    await release.settled();
    assert.match(await release.exec('raftkv get kept'), /yes/);
  });
});

describe('twice within another chart', () => {
  const locks = new Release('umbrella', 'raftkv-locks');
  const config = new Release('umbrella', 'raftkv-appconfig');
  const { exec } = config;
  Release.inSuite('umbrella', async (parent) => {
    const chart = writeUmbrella({
      locks: {
        auth: { allowUnauthenticated: true },
        zone: { from: 'node' },
        service: { port: 80 },
      },
      appConfig: {
        replicas: 1,
        voters: 1,
        auth: { existingSecret: '{{ .Release.Name }}-root' },
        backups: { enabled: true, encryption: { existingSecret: 'age' } },
        extraEnv: [{ name: 'NODE_OPTIONS', value: '--title=from-the-chart' }],
      },
    });
    await parent.run('kubectl create secret generic raftkv-root --from-literal=password=sesame');
    await parent.run(
      `kubectl create secret generic age --from-literal=key=${await generateIdentity()}`,
    );
    await parent.run(`helm install raftkv ${chart}`);
    await config.settled(1);
  });

  test('members read the zone from their node', async () => {
    const members = await locks.settled();
    assert.deepEqual(members.map(({ zone }) => zone).sort(), ['a', 'b', 'c']);
  });

  test('each alias is a cluster of its own', async () => {
    await using client = await connect({ endpoints: ['raftkv-locks.umbrella.svc:80'] });
    await client.put('place', 'locks');
    assert.equal(await exec('raftkv get place'), '');
  });

  test('clients need the password of root, and Node.js gets its options', async () => {
    await assert.rejects(
      exec('RAFTKV_USER= RAFTKV_PASSWORD= raftkv get key'),
      /user name is empty/,
    );
    await exec('RAFTKV_PASSWORD=sesame raftkv get key');
    assert.match(await exec('cat /proc/1/cmdline'), /^from-the-chart/);
  });

  test('backups are encrypted, and a command in a pod restores one', async () => {
    const [backup] = (await eventually(() => exec('ls /backups/*.age'))).split('\n');
    assert.equal(await exec(`head --bytes=21 ${backup}`), 'age-encryption.org/v1');
    await exec('raftkv put later yes');
    await exec(`raftkv snapshot restore ${backup} --backup-key-file=/run/raftkv/backup/key --yes`);
    assert.equal(await exec('raftkv get later'), '');
  });
});

const skip =
  !succeeds(`git cat-file -e ${PREVIOUS_RELEASE}`) && 'this clone lacks the previous release';

// The pods of both charts run the present program.
test('an upgrade from the chart of the previous release keeps the members', { skip }, async () => {
  const release = new Release('previous');
  const archive = `${folder}/previous.tgz`;
  await shell(`git archive --output=${archive} --prefix=raftkv/ ${PREVIOUS_RELEASE}:config/helm`);
  const flags = `--create-namespace ${OPEN} --set image.tag=previous`;
  await release.run(`helm install raftkv ${archive} ${flags}`);
  const earlier = await release.settled();
  const { pods } = release;
  await upgrade(release);
  assertReplaced(earlier, await release.settled());
  assert.deepEqual(stopped(pods), pods);
});
