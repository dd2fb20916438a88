// Upgrades of the Helm chart that go wrong, with Helm and without, and the chart as a dependency.
// main.ts runs this file in namespaces of its own.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { generateIdentity } from 'age-encryption';
import { connect } from '../../src/client.js';
import { run } from '../clients/programs.js';
import { Counter } from './counter.js';
import { startKubernetes } from './kubernetes/cluster.js';
import type { PodWorker } from './kubernetes/kubelet.js';
import { Release } from './release.js';
import { eventually, idsOf, PROJECT } from './support.js';
import { writeUmbrella } from './umbrella.js';

const COMMITS = {
  '0.2.0': '3310c23e31e2274314e75083b648e5fa07262a43',
  '0.3.0': '2344e53113bbb0b304ca72cc62d53f3fb2cdc430',
};
const NAMES = ['raftkv-0', 'raftkv-1', 'raftkv-2'];
/** It passes the check of the configuration, but no pod has this address. */
const CANNOT_LISTEN = '--set options.listen-peer-urls=http://192.0.2.7:2380';
/** Longer than the updater waits before it replaces a pod that is down. */
const WATCH_MS = 15_000;

const kubernetes = await startKubernetes();

/** Waits until the updater has logged `reason`. Until some time after that, no pod may stop. */
async function assertStopsNone(release: Release, pods: readonly PodWorker[], reason: RegExp) {
  const stopped = () => pods.filter((pod) => pod.isTerminating).map(({ pod }) => pod.metadata.name);
  await eventually(() => stopped().length > 0 || assert.match(release.updater.log, reason));
  await sleep(WATCH_MS);
  assert.deepEqual(stopped(), []);
}

/** Waits until the cluster is well again. Only what `expected` matches may have failed. */
async function recovered(release: Release, expected: RegExp): Promise<void> {
  await release.run('kubectl rollout status deployment/raftkv-updater --timeout=5m');
  await eventually(async () => {
    const updaters = 'kubectl get pods --selector=app.kubernetes.io/name=raftkv-updater -o=name';
    assert.equal((await release.run(updaters)).trim().split('\n').length, 1);
  });
  for (const failure of kubernetes.kubelet.takeFailures()) assert.match(failure, expected);
  await release.settled(3);
}

async function quotasOf(release: Release): Promise<number[]> {
  const pages = await Promise.all(
    NAMES.map((name) => release.pod(name).get('metrics', '/metrics')),
  );
  return pages.map((page) => Number(/^\w+quota_backend_bytes (.*)/m.exec(page?.text ?? '')?.[1]));
}

/** Applies what `helm template` prints, as Argo CD does. Helm knows nothing of the cluster. */
async function apply(release: Release, flags: string): Promise<void> {
  const file = join(kubernetes.folder, 'rendered.yaml');
  writeFileSync(file, await release.run(`helm template raftkv config/helm ${flags}`));
  await release.run(`kubectl apply --filename=${file}`);
}

function upgrade(release: Release, flags: string): Promise<string> {
  return release.run(`helm upgrade --install --reset-values raftkv config/helm ${flags}`);
}

for (const [title, namespace, deploy] of [
  ['helm upgrade', 'helm', upgrade],
  ['helm template and kubectl apply', 'applied', apply],
] as const) {
  describe(title, () => {
    const release = new Release(kubernetes, namespace);
    const pods = () => NAMES.map((name) => release.pod(name));
    const quota = (size: string) => `--set options.quota-backend-bytes=${size}`;
    let counter: Counter;

    before(async () => {
      await kubernetes.run(`kubectl create namespace ${namespace}`);
      await deploy(release, '');
      await release.settled(3);
      counter = await Counter.start({ endpoints: [`raftkv.${namespace}.svc:2379`] });
    });

    after(async () => {
      await counter?.stop();
      await deploy(release, '--set replicas=0');
    });

    test('a configuration that the server rejects stops no pod', (t) =>
      counter.during(t, async () => {
        const running = pods();
        await deploy(release, quota('4Gigs'));
        await assertStopsNone(release, running, /expected a size[^]*stopping no pod/);
        await deploy(release, '');
        await recovered(release, /^raftkv-updater/);
        assert.ok(running.every((pod) => !pod.isTerminating));
      }));

    test('while a node is down, no other pod stops, and then the upgrade goes on', (t) =>
      counter.during(t, async () => {
        const [, ...others] = pods();
        const bringBack = await release.pod('raftkv-0').failNode();
        try {
          await deploy(release, quota('4Gi'));
          await assertStopsNone(release, others, /waiting: raftkv-0 does not answer/);
          await others[0]?.exec('raftkv', 'put', 'written', 'yes');
        } finally {
          bringBack();
        }
        await release.settled(3);
        assert.deepEqual(await quotasOf(release), Array(3).fill(2 ** 32));
      }));

    if (deploy === apply) {
      test('a pod that is down is replaced first, also on the way back to earlier values', (t) =>
        counter.during(t, async () => {
          await release.pod('raftkv-0').kill({ restarts: false });
          await deploy(release, '');
          await release.settled(3);
          const order = release.updater.log.match(/(?<=replacing )raftkv-\d/g);
          assert.deepEqual(order, ['raftkv-0', 'raftkv-2', 'raftkv-1']);
          assert.deepEqual(await quotasOf(release), Array(3).fill(2 ** 31));
        }));

      test('a new number of voters reaches the cluster', (t) =>
        counter.during(t, async () => {
          await deploy(release, '--set replicas=5,voters=5');
          await release.settled(5, 5);
        }));
      return;
    }

    test('a member that cannot start ends the upgrade, and a rollback replaces it', (t) =>
      counter.during(t, async () => {
        const others = pods().slice(0, 2);
        await assert.rejects(deploy(release, `${CANNOT_LISTEN} --wait --timeout=10s`));
        await assertStopsNone(release, others, /waiting: raftkv-2 does not answer/);
        await release.run('helm rollback raftkv');
        await recovered(release, /^raftkv-2 /);
        assert.ok(others.every((pod) => !pod.isTerminating));
      }));

    test('an upgrade mends a cluster in which no member can start', (t) =>
      counter.during(t, async () => {
        await deploy(release, CANNOT_LISTEN);
        await eventually(() => assert.match(release.updater.log, /waiting: raftkv-2 does not/));
        await release.run('kubectl delete pod raftkv-0 raftkv-1');
        await eventually(() => assert.match(release.updater.log, /raftkv-0 does not answer/));
        await deploy(release, '');
        await recovered(release, /^raftkv-\d /);
      }));

    test('kubectl rollout restart replaces the pods one by one', (t) =>
      counter.during(t, async () => {
        const running = pods();
        await release.run('kubectl rollout restart statefulset/raftkv');
        await eventually(() => assert.ok(running.every((pod) => pod.isTerminating)));
        await release.settled(3);
      }));
  });
}

test('a rollback from five voters to three keeps the majority', async (t) => {
  const release = new Release(kubernetes, 'rollback');
  await release.install();
  t.after(() => release.stop());
  await release.upgrade('--set replicas=5,voters=5');
  await release.settled(5, 5);
  const remaining = NAMES.map((name) => release.pod(name));
  await release.run('helm rollback raftkv');
  await assertStopsNone(release, remaining, /raftkv-2 cannot be spared.*member set-voters/);
  await release.pod('raftkv-0').exec('raftkv', 'member', 'set-voters', '3');
  await release.settled(3);
  assert.ok(remaining.every((pod) => pod.isTerminating));
});

test('without storage, an upgrade leaves the last copy of the data alone', async (t) => {
  const release = new Release(kubernetes, 'temporary');
  await release.install('--set storage.enabled=false');
  t.after(() => release.stop());
  await release.settled(3);
  const survivor = release.pod('raftkv-2');
  await survivor.exec('raftkv', 'put', 'kept', 'yes');
  await Promise.all(NAMES.slice(0, 2).map((name) => release.pod(name).kill({ restarts: false })));
  await release.run('kubectl wait --for=condition=Ready=false pod/raftkv-2 --timeout=5m');
  await release.upgrade('--set options.snapshot-count=5000');
  await assertStopsNone(release, [survivor], /run `raftkv repair`/);
  await survivor.exec('raftkv', 'repair', '--yes');
  await release.settled(3);
  assert.match(await release.pod('raftkv-0').exec('raftkv', 'get', 'kept'), /yes/);
});

test('the updater also replaces the pods that kubectl scale has added', async (t) => {
  const release = new Release(kubernetes, 'scaled');
  await release.install('--set replicas=1,voters=1');
  t.after(() => release.run('kubectl scale statefulset/raftkv --replicas=0'));
  await release.settled(1, 1);
  await release.run('kubectl scale statefulset/raftkv --replicas=2');
  const added = await eventually(() => release.pod('raftkv-1'));
  await release.run('kubectl rollout restart statefulset/raftkv');
  await eventually(() => assert.match(release.updater.log, /forbidden|replacing raftkv-0/));
  assert.ok(added.isTerminating, release.updater.log);
  await release.settled(2, 1);
});

describe('twice within another chart', () => {
  const locks = new Release(kubernetes, 'umbrella', 'raftkv-locks');
  const config = new Release(kubernetes, 'umbrella', 'raftkv-appconfig');
  const exec = (...words: string[]) => config.pod('raftkv-appconfig-0').exec(...words);
  const firstBackup = async () =>
    (await eventually(() => exec('sh', '-c', 'ls /backups/*.age'))).split('\n')[0] ?? '';
  const secret = (name: string, entry: string) =>
    locks.run(`kubectl create secret generic ${name} --from-literal=${entry}`);
  const chart = writeUmbrella(kubernetes.folder, {
    locks: { zone: { from: 'node' }, service: { port: 80 } },
    appConfig: {
      replicas: 1,
      voters: 1,
      auth: { existingSecret: '{{ .Release.Name }}-root' },
      backups: { enabled: true, encryption: { existingSecret: 'age' } },
      extraEnv: [{ name: 'NODE_OPTIONS', value: '--title=from-the-chart' }],
    },
  });

  before(async () => {
    await kubernetes.run('kubectl create namespace umbrella');
    await secret('raftkv-root', 'password=sesame');
    await secret('age', `key=${await generateIdentity()}`);
    await locks.run(`helm install raftkv ${chart}`);
    await locks.settled(3);
    await config.settled(1, 1);
  });

  after(() =>
    locks.run(`helm upgrade raftkv ${chart} --set locks.replicas=0,appConfig.replicas=0`),
  );

  test('each alias is a cluster of its own', async () => {
    await using client = await connect({ endpoints: ['raftkv-locks.umbrella.svc:80'] });
    await client.put('place', 'locks');
    assert.equal(await exec('raftkv', 'get', 'place'), '');
  });

  test('members read the zone from their node', async () => {
    const members = await locks.settled(3);
    assert.deepEqual(members.map(({ zone }) => zone).sort(), ['a', 'b', 'c']);
  });

  test('clients need the password of root', async () => {
    const get = (login: string) => exec('sh', '-c', `${login} raftkv get key`);
    await assert.rejects(get('RAFTKV_USER= RAFTKV_PASSWORD='), /user name is empty/);
    await assert.rejects(get('RAFTKV_PASSWORD=wrong'), /authentication failed/);
    await get('RAFTKV_PASSWORD=sesame');
  });

  test('backups are encrypted, and Node.js gets its options', async () => {
    assert.equal(await exec('head', '--bytes=21', await firstBackup()), 'age-encryption.org/v1');
    assert.match(await exec('cat', '/proc/1/cmdline'), /^from-the-chart/);
  });

  test('a command in a pod goes back to a backup', async () => {
    const backup = await firstBackup();
    await exec('raftkv', 'put', 'later', 'yes');
    const key = '--backup-key-file=/run/raftkv/backup/key';
    await exec('raftkv', 'snapshot', 'restore', backup, key, '--yes');
    assert.equal(await exec('raftkv', 'get', 'later'), '');
  });
});

const isMissing = (commit: string) =>
  spawnSync('git', ['cat-file', '-e', commit], { cwd: PROJECT }).status !== 0;
const skip = Object.values(COMMITS).some(isMissing) && 'this clone lacks the earlier releases';

/** Installs the chart of an earlier release. Its pods run the present program. */
async function installChart(release: Release, version: keyof typeof COMMITS, values: string) {
  const archive = join(kubernetes.folder, `${version}.tgz`);
  const flags = [`--output=${archive}`, '--prefix=raftkv/', `${COMMITS[version]}:config/helm`];
  await run('git', ['archive', ...flags], { cwd: PROJECT });
  await release.run(`helm install raftkv ${archive} --create-namespace --set ${values}`);
}

test('from the chart of 0.3.0', { skip }, async (t) => {
  const release = new Release(kubernetes, 'previous');
  await installChart(release, '0.3.0', 'image.tag=previous');
  t.after(() => release.stop());
  const ids = idsOf(await release.settled(3));
  const running = NAMES.map((name) => release.pod(name));
  await upgrade(release, '');
  assert.deepEqual(idsOf(await release.settled(3)), ids);
  assert.ok(running.every((pod) => pod.isTerminating));
});

test('an upgrade from the chart of 0.2.0 is refused', { skip }, async () => {
  const release = new Release(kubernetes, 'earlier');
  await installChart(release, '0.2.0', 'replicas=0');
  await assert.rejects(upgrade(release, ''), /upgrade to the chart and the image of 0.3.0 first/);
});
