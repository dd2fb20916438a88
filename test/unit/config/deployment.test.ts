import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';

const read = (name: string): string =>
  readFileSync(fileURLToPath(new URL(`../../../config/${name}`, import.meta.url)), 'utf8');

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

// test/system/deployments/systemd.ts runs the unit.
test('the systemd unit overrides no option, and does not repeat a start that cannot succeed', () => {
  const unit = read('systemd/raftkv.service');
  assert.doesNotMatch(unit, /^Environment=.*RAFTKV_/m);
  assert.match(unit, /^RestartPreventExitStatus=2 3 /m);
  // RestartPreventExitStatus does not apply to it.
  assert.doesNotMatch(unit, /^ExecStartPre=/m);
});

test('the Compose file and the Helm chart set only options that exist', () => {
  const flags = new Set(read('README.md').match(/(?<=^\| `)[a-z-]+(?=`)/gm));
  const [chartOptions = ''] = /"raftkv.options"[^]*?\n\n/.exec(read('helm/templates/_pod.tpl'))!;
  const variables = read('../docker-compose.yml').match(/(?<=RAFTKV_)\w+/g) ?? [];
  const used = [
    ...(chartOptions.match(/^[a-z-]+(?=:)/gm) ?? []),
    ...variables.map((variable) => variable.toLowerCase().replaceAll('_', '-')),
  ];
  assert.ok(used.length > 20);
  const ofCommands = ['endpoints', 'cacert', 'cert', 'key', 'user'];
  assert.deepEqual(
    used.filter((flag) => !flags.has(flag) && !ofCommands.includes(flag)),
    [],
  );
});

test('the Helm chart has the version of the package', () => {
  const { version } = JSON.parse(read('../package.json')) as { version: string };
  const chart = parse(read('helm/Chart.yaml')) as { version: string; appVersion: string };
  assert.deepEqual([chart.version, chart.appVersion], [version, version]);
});
