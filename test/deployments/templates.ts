// What the Helm chart renders. It needs no cluster.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, parseAllDocuments } from 'yaml';
import { run } from '../clients/programs.js';
import type { Pod } from './kubernetes/objects.js';
import { PROJECT } from './support.js';
import { writeUmbrella } from './umbrella.js';

type Labels = Readonly<Record<string, string>>;

interface Rule {
  readonly ports: readonly { port: number }[];
  readonly from?: readonly object[];
}

interface Rendered {
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly labels?: Labels;
    readonly annotations?: Labels;
  };
  readonly data?: object;
  readonly spec?: {
    readonly selector?: { readonly matchLabels?: Labels };
    readonly template?: Pod & {
      readonly spec: { terminationGracePeriodSeconds: number; shareProcessNamespace?: boolean };
    };
    readonly podSelector?: { readonly matchLabels?: Labels };
    readonly policyTypes?: readonly string[];
    readonly ingress?: readonly Rule[];
    readonly egress?: readonly Rule[];
  };
}

const OTHER_VALUES = 'test/deployments/other-values.yaml';

const read = (file: string) => readFileSync(join(PROJECT, file), 'utf8');
const helm = (line: string) => run('helm', line.split(' ').filter(Boolean), { cwd: PROJECT });
const render = (flags = '', chart = 'config/helm') => helm(`template raftkv ${chart} ${flags}`);

async function objectsOf(flags = '', chart?: string): Promise<Rendered[]> {
  const documents = parseAllDocuments(await render(flags, chart));
  return documents.flatMap((document) => (document.toJS() as Rendered | null) ?? []);
}

async function objectOf(wanted: string, flags = ''): Promise<Rendered> {
  return (await objectsOf(flags)).find(({ kind }) => kind === wanted) ?? assert.fail(wanted);
}

async function podOf(kind: string, flags = '') {
  return (await objectOf(kind, flags)).spec?.template ?? assert.fail(kind);
}

test('helm lint has no objection', async () => {
  await helm('lint --strict config/helm');
  await helm(`lint --strict config/helm --values=${OTHER_VALUES}`);
});

test('values that are misspelled or would stop the cluster are rejected', async () => {
  for (const [flags, reason] of [
    ['replica=5', /replica.* not allowed/],
    ['replicaCount=5', /use replicas/],
    ['replicas=1', /needs a replica for each voter/],
    ['replicas=1 --is-upgrade', /keep their votes/],
    ['disruptionBudget.maxUnavailable=2', /at most 1/],
    ['updater.enabled=false', /set peerSecret.existingSecret/],
    ['terminationGracePeriodSeconds=20', /a member needs 30/],
  ] as const) {
    await assert.rejects(render(`--set ${flags}`), reason);
  }
});

test('each value reaches an object', async () => {
  const rendered = await render(`--values=${OTHER_VALUES}`);
  for (const [expected] of read(OTHER_VALUES).matchAll(/my-[a-z-]+|\d{10}/g)) {
    assert.ok(rendered.includes(expected), `${expected} is missing in\n${rendered}`);
  }
  assert.match(rendered, /image: "my-registry\/my-image@sha256:a{64}"/);
});

test('the same values always give the same objects', async () => {
  assert.equal(await render(), await render());
  assert.equal(await render('--is-upgrade'), await render());
});

test('all objects have the namespace and the common labels', async () => {
  const flags = '--set namespaceOverride=there,commonLabels.team=a,monitoring.podMonitor=true';
  for (const { kind, metadata } of await objectsOf(flags)) {
    assert.deepEqual([metadata.namespace, metadata.labels?.['team']], ['there', 'a'], kind);
  }
  assert.doesNotMatch(await render(flags), /\.default\.svc|namespace: "?default/);
  assert.deepEqual(await objectsOf(`${flags},enabled=false`), []);
});

test('the updater has the image and the variables of the members', async () => {
  const without = 'auth.existingSecret=,s3.existingSecret=,backups.encryption.existingSecret=';
  const flags = `--values=${OTHER_VALUES} --set zone.from=pod,${without}`;
  const [member] = (await podOf('StatefulSet', flags)).spec.containers;
  const [updater] = (await podOf('Deployment', flags)).spec.containers;
  const { env, image, volumeMounts } = updater;
  const shared = env.filter(({ name }) => !name.startsWith('UPDATER_'));
  assert.deepEqual([image, shared, volumeMounts], [member.image, member.env, member.volumeMounts]);
});

test('the updater has only the secrets that it checks', async () => {
  const secrets = ['auth', 's3', 'backups.encryption', 'tls', 'peerSecret'];
  const flags = `--set ${secrets.map((name) => `${name}.existingSecret=of-${name}`).join()}`;
  const usedBy = async (kind: string) => {
    const pod = JSON.stringify(await podOf(kind, flags));
    return secrets.filter((name) => pod.includes(`of-${name}`));
  };
  assert.deepEqual(await usedBy('StatefulSet'), secrets);
  assert.deepEqual(await usedBy('Deployment'), ['tls', 'peerSecret']);
});

test('nobody reaches the updater, and it reaches no port for clients or peers', async () => {
  const { spec } = (await objectsOf()).findLast(({ kind }) => kind === 'NetworkPolicy') ?? {};
  assert.deepEqual(spec?.podSelector?.matchLabels, (await podOf('Deployment')).metadata.labels);
  assert.deepEqual([spec?.policyTypes, spec?.ingress], [['Ingress', 'Egress'], undefined]);
  const ports = spec?.egress?.flatMap(({ ports }) => ports.map(({ port }) => port));
  assert.deepEqual(ports, [2381, 53, 53, 443, 6443, 8443, 16443]);
});

test('an updater cannot act on another image or other options than it has checked', async () => {
  const checksumOf = async (flags: string) => {
    const [{ env }] = (await podOf('Deployment', flags)).spec.containers;
    const own = env.find(({ name }) => name === 'UPDATER_CHECKSUM')?.value;
    const { annotations } = (await objectOf('StatefulSet', flags)).metadata;
    assert.equal(annotations?.['raftkv/checksum'], own);
    return own;
  };
  const changes = ['', '--set image.tag=other', '--set options.log-level=debug'];
  assert.equal(new Set(await Promise.all(changes.map(checksumOf))).size, changes.length);
});

test('extraEnv may contain templates, and replaces variables of the chart', async () => {
  const flags = '--set-json extraEnv=[{"name":"RAFTKV_ZONE","value":"{{.Release.Name}}"}]';
  const [{ env }] = (await podOf('StatefulSet', flags)).spec.containers;
  const zones = env.filter(({ name }) => name === 'RAFTKV_ZONE');
  assert.deepEqual(zones, [{ name: 'RAFTKV_ZONE', value: 'raftkv' }]);
});

test('a bucket needs no keys, because the pods can have a role', async () => {
  const flags = '--set backups.enabled=true,backups.url=s3://b/,s3.region=eu-west-1';
  const [{ env }] = (await podOf('StatefulSet', flags)).spec.containers;
  const ofAws = env.filter(({ name }) => name.startsWith('AWS_'));
  assert.deepEqual(ofAws, [{ name: 'AWS_REGION', value: 'eu-west-1' }]);
});

test('the grace period of a pod follows shutdown-grace', async () => {
  for (const [values, seconds] of [
    ['voters=3', 30],
    ['options.shutdown-grace=0', 20],
    ['options.shutdown-grace=500ms', 21],
    ['options.shutdown-grace=1.5m10s', 120],
    ['terminationGracePeriodSeconds=300', 300],
  ] as const) {
    const { spec } = await podOf('StatefulSet', `--set ${values}`);
    assert.equal(spec.terminationGracePeriodSeconds, seconds, values);
  }
});

test('a member is not PID 1, which its exit watchdog could not kill', async () => {
  assert.equal((await podOf('StatefulSet')).spec.shareProcessNamespace, true);
});

test('the NetworkPolicy admits members, chosen clients, and the updater', async () => {
  const podsLike = async (kind: string) => ({
    podSelector: { matchLabels: (await podOf(kind)).metadata.labels },
  });
  const [members, updater] = [await podsLike('StatefulSet'), await podsLike('Deployment')];
  const admitted = async (port: number, values = '{}') => {
    const { spec } = await objectOf('NetworkPolicy', `--set-json networkPolicy=${values}`);
    return spec?.ingress
      ?.filter(({ ports }) => ports.some((one) => one.port === port))
      .flatMap(({ from = [] }): unknown[] => (from.length === 0 ? ['everybody'] : [...from]));
  };
  assert.deepEqual(await admitted(2380, '{"allowExternal":true}'), [members]);
  assert.deepEqual(await admitted(2379), [members, { podSelector: {} }]);
  assert.deepEqual(await admitted(2379, '{"clients":[]}'), [members]);
  assert.deepEqual(await admitted(2379, '{"allowExternal":true}'), [members, 'everybody']);
  assert.deepEqual(await admitted(2381), ['everybody']);
  const namespaces = { namespaceSelector: {} };
  const metrics = JSON.stringify({ metrics: [namespaces] });
  assert.deepEqual(await admitted(2381, metrics), [namespaces, updater]);
});

test('two aliases in a parent chart share no object and select no pod of each other', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-templates-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const global = { imageRegistry: 'registry.example', storageClass: 'fast', ofOthers: true };
  const umbrella = writeUmbrella(folder, { global });
  const objects = await objectsOf('', umbrella);
  const names = objects.map(({ kind, metadata }) => `${kind}/${metadata.name}`);
  assert.equal(new Set(names).size, 2 * (await objectsOf()).length);
  assert.deepEqual(names.filter((name) => name.startsWith('StatefulSet')).sort(), [
    'StatefulSet/raftkv-appconfig',
    'StatefulSet/raftkv-locks',
  ]);
  const selectors = objects.flatMap(({ spec }) => (spec?.template ? [spec.selector] : []));
  assert.equal(new Set(selectors.map((selector) => JSON.stringify(selector))).size, 4);
  assert.match(await render('', umbrella), /registry.example\/raftkv:[^]*storageClassName: "fast"/);
});

test('monitoring passes on the shipped alerts and dashboard', async () => {
  const alerts = 'config/monitoring/alerts.yml';
  const dashboard = 'config/monitoring/grafana/dashboards/raftkv.json';
  const objects = await objectsOf(
    '--set monitoring.podMonitor=true,nameOverride=other --show-only templates/monitoring.yaml ' +
      `--set-file monitoring.alerts=${alerts},monitoring.dashboard=${dashboard}`,
  );
  const find = (wanted: string) => objects.find(({ kind }) => kind === wanted);
  assert.match(JSON.stringify(find('PodMonitor')), /"targetLabel":"job","replacement":"raftkv"/);
  assert.deepEqual(find('PrometheusRule')?.spec, parse(read(alerts)));
  assert.deepEqual(find('ConfigMap')?.data, { 'raftkv.json': read(dashboard) });
});
