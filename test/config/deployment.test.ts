import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parseAllDocuments } from 'yaml';
import { loadConfig } from '../../src/config/config.js';
import { requireBootstrap, type ServerConfig } from '../../src/config/server-config.js';

const read = (name: string): string =>
  readFileSync(fileURLToPath(new URL(`../../config/${name}`, import.meta.url)), 'utf8');

async function load(
  args: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<ServerConfig> {
  const { config, warnings } = await loadConfig({ args, environment, stderrIsTerminal: false });
  assert.deepEqual(warnings, []);
  return config;
}

test('the Dockerfile copies every file that the build needs', () => {
  const { scripts } = JSON.parse(read('../package.json')) as {
    readonly scripts: Readonly<Record<string, string>>;
  };
  const [buildStage = ''] = read('../Dockerfile').split(/^FROM .*slim$/m);
  const copied = [...buildStage.matchAll(/^COPY (.*) \S+$/gm)].flatMap(([, names = '']) =>
    names.split(' '),
  );
  const commands = `${scripts['generate']} ${scripts['build']}`;
  const needed = ['src', 'tsconfig.json', ...(commands.match(/[\w./-]+\.js(on)?\b/g) ?? [])];
  assert.deepEqual(
    needed.filter((file) => !copied.includes(file) && !copied.includes(file.replace(/\/.*/, ''))),
    [],
  );
});

test('the systemd unit uses options that exist', async () => {
  const unit = read('systemd/raftkv.service');
  const of = (key: string): string[] =>
    [...unit.matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].map(([, value = '']) => value);
  const [command = ''] = of('ExecStart');
  const [, subcommand, flag = ''] = command.split(' ');
  assert.equal(subcommand, 'server');
  // The file is the operator's: here, the example with every option at its default.
  const example = fileURLToPath(new URL('../../config/raftkv.example.yaml', import.meta.url));
  const [environment = ''] = of('Environment');
  const variables = Object.fromEntries(
    environment.split(' ').map((one) => one.split('=') as [string, string]),
  );
  const config = await load([flag.replace(/=.*/, `=${example}`)], variables);
  assert.equal(config.dataDir, '/var/lib/raftkv');
  assert.deepEqual(of('StateDirectory'), ['raftkv']);
  // What docs/operating.md says of exit codes: 2 and 3 are not mended by another start.
  assert.deepEqual(of('RestartPreventExitStatus'), ['2 3']);
});

interface Named {
  readonly name: string;
}

interface Container {
  readonly env: readonly (Named & { readonly value?: string; readonly valueFrom?: object })[];
  readonly ports: readonly (Named & { readonly containerPort: number })[];
  readonly livenessProbe: { readonly httpGet: { readonly path: string; readonly port: string } };
  readonly volumeMounts: readonly (Named & { readonly mountPath: string })[];
}

interface StatefulSet {
  readonly kind: string;
  readonly metadata: Named;
  readonly spec: {
    readonly replicas: number;
    readonly serviceName: string;
    readonly template: {
      readonly spec: {
        readonly containers: readonly Container[];
        readonly terminationGracePeriodSeconds: number;
      };
    };
  };
}

test('the Kubernetes manifest gives each pod a valid configuration of the same cluster', async () => {
  const documents = parseAllDocuments(read('kubernetes/raftkv.yaml')).map(
    (document) => document.toJS() as { kind: string; metadata: Named },
  );
  const set = documents.find(({ kind }) => kind === 'StatefulSet') as unknown as StatefulSet;
  const { spec } = set;
  const [container] = spec.template.spec.containers;
  assert.ok(container);
  const services = documents
    .filter(({ kind }) => kind === 'Service')
    .map(({ metadata }) => metadata.name);
  assert.ok(services.includes(spec.serviceName));
  for (let place = 0; place < spec.replicas; place++) {
    const name = `${set.metadata.name}-${place}`;
    const environment = Object.fromEntries(
      container.env.map((variable) => [
        variable.name,
        (variable.value ?? name).replaceAll('$(RAFTKV_NAME)', name),
      ]),
    );
    const config = await load([], environment);
    assert.equal(config.name, name);
    assert.deepEqual(
      config.initialAdvertisePeerUrls.map(({ url }) => url),
      [`http://${name}.${spec.serviceName}:2380`],
    );
    assert.equal(requireBootstrap(config).members.length, spec.replicas);
    assert.ok(config.dataDir.startsWith(`${container.volumeMounts[0]?.mountPath}/`));
    assert.ok(config.shutdownGraceMs < spec.template.spec.terminationGracePeriodSeconds * 1000);
    const listened = [
      config.listenClientUrls,
      config.listenPeerUrls,
      config.listenMetricsUrls,
      config.listenClientHttpUrls,
    ].flat();
    const ports: string[] = container.ports.map(
      ({ containerPort }) => `http://0.0.0.0:${containerPort}`,
    );
    assert.deepEqual(
      listened.map(({ url }) => url),
      ports,
    );
  }
  assert.equal(container.livenessProbe.httpGet.path, '/livez');
});
