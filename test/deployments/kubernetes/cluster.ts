import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from '../../clients/programs.js';
import { ApiServer } from '../../kubernetes/api-server.js';
import { eventually, PROJECT } from '../support.js';
import { Kubelet } from './kubelet.js';
import { Network } from './network.js';

const CONTROLLERS = [
  'statefulset,deployment,replicaset,endpointslice,disruption',
  'pvc-protection,serviceaccount,root-ca-cert-publisher',
].join();

/** Nothing binds claims here, so the scheduler must not wait for that. */
const VOLUME_PLUGINS = ['VolumeBinding', 'VolumeRestrictions', 'VolumeZone', 'NodeVolumeLimits'];

export interface Kubernetes {
  /** For data and logs. It stays if a test fails. */
  readonly folder: string;
  readonly api: ApiServer;
  readonly kubelet: Kubelet;
  /** Runs a command line of `helm` or `kubectl` in the folder of the project. */
  run(command: string): Promise<string>;
}

/**
 * Starts Kubernetes' API server, controllers and scheduler, and the stand-ins for the rest. They
 * run until the process ends.
 */
export async function startKubernetes(): Promise<Kubernetes> {
  assert.equal(process.pid, 1, 'run this file with `npm run test:deployments`');
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-chart-'));
  console.log(`The logs are in ${folder}, and stay there if a test fails.`);
  process.once('exit', () => {
    if (!process.exitCode) rmSync(folder, { recursive: true });
  });
  const start = (name: string, program: string, args: readonly string[]): void => {
    const log = openSync(join(folder, `${name}.log`), 'w');
    spawn(program, args, { cwd: folder, stdio: ['ignore', log, log] });
  };
  const network = await Network.create(folder);
  // The API server keeps its objects in a member that is not under test.
  start('store', process.execPath, [
    join(PROJECT, 'bin/raftkv'),
    'server',
    '--unsafe-no-fsync',
    '--listen-client-urls=http://127.0.0.1:2379',
    '--listen-peer-urls=http://127.0.0.1:2380',
  ]);
  // The default from Kubernetes 1.35 on.
  const gates = ['--feature-gates=PodTopologyLabelsAdmission=true'];
  const api = await ApiServer.start('kube-apiserver', folder, ['127.0.0.1:2379'], gates);
  const kubeconfig = join(folder, 'kubeconfig');
  writeFileSync(kubeconfig, api.kubeconfig, { mode: 0o600 });
  start('controllers', 'kube-controller-manager', [
    `--kubeconfig=${kubeconfig}`,
    `--controllers=${CONTROLLERS}`,
    `--root-ca-file=${join(folder, 'apiserver.crt')}`,
    '--leader-elect=false',
    '--secure-port=0',
  ]);
  const scheduler = {
    apiVersion: 'kubescheduler.config.k8s.io/v1',
    kind: 'KubeSchedulerConfiguration',
    clientConnection: { kubeconfig },
    leaderElection: { leaderElect: false },
    profiles: [{ plugins: { multiPoint: { disabled: VOLUME_PLUGINS.map((name) => ({ name })) } } }],
  };
  writeFileSync(join(folder, 'scheduler.json'), JSON.stringify(scheduler));
  start('scheduler', 'kube-scheduler', ['--config=scheduler.json', '--secure-port=0']);
  const kubelet = new Kubelet(api, network, folder);
  await network.serve(api);
  await kubelet.start();
  const env = { ...process.env, KUBECONFIG: kubeconfig, KUBECACHEDIR: join(folder, 'cache') };
  const runCommand = (command: string): Promise<string> => {
    const [program = '', ...args] = command.split(' ').filter(Boolean);
    return run(program, args, { cwd: PROJECT, env });
  };
  await eventually(() => runCommand('kubectl get serviceaccount default'));
  return { folder, api, kubelet, run: runCommand };
}
