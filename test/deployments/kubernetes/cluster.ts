import { spawn } from 'node:child_process';
import { openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../clients/programs.js';
import { ApiServer } from '../../kubernetes/api-server.js';
import { eventually, PROJECT } from '../support.js';
import { Kubelet } from './kubelet.js';
import { Network } from './network.js';

const CONTROLLERS = 'statefulset,endpointslice,disruption,pvc-protection,serviceaccount';

export interface Kubernetes {
  readonly api: ApiServer;
  readonly kubelet: Kubelet;
  /** Runs a command line of `helm` or `kubectl` in the folder of the project. */
  run(command: string): Promise<string>;
}

/**
 * Starts Kubernetes' API server and controllers, and the stand-ins for the rest. They run until the
 * process ends.
 *
 * @param folder for their data and logs
 */
export async function startKubernetes(folder: string): Promise<Kubernetes> {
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
  const api = await ApiServer.start('kube-apiserver', folder, ['127.0.0.1:2379']);
  const kubeconfig = join(folder, 'kubeconfig');
  writeFileSync(kubeconfig, api.kubeconfig, { mode: 0o600 });
  start('controllers', 'kube-controller-manager', [
    `--kubeconfig=${kubeconfig}`,
    `--controllers=${CONTROLLERS}`,
    '--leader-elect=false',
    '--secure-port=0',
  ]);
  const kubelet = new Kubelet(api, network, folder);
  await network.serve(api);
  await kubelet.start();
  const env = { ...process.env, KUBECONFIG: kubeconfig, KUBECACHEDIR: join(folder, 'cache') };
  const runCommand = (command: string): Promise<string> => {
    const [program = '', ...args] = command.split(' ').filter(Boolean);
    return run(program, args, { cwd: PROJECT, env });
  };
  await eventually(() => runCommand('kubectl get serviceaccount default'));
  return { api, kubelet, run: runCommand };
}
