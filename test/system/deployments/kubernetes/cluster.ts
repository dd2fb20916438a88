// Starts Kubernetes' API server, controllers and scheduler in a sandbox. They run until the process
// ends.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ApiServer } from '../../../interop/kubernetes/api-server.js';
import { eventually } from '../../../support/programs.js';
import { startLogged } from '../../../unit/cli/processes.js';
import { executable } from '../../../unit/cli/raftkv.js';
import { Sandbox } from '../../names/sandbox.js';

const CONTROLLERS =
  'statefulset,deployment,replicaset,endpointslice,disruption,pvc-protection,serviceaccount,root-ca-cert-publisher';

/** Nothing binds claims here, so the scheduler must not wait for that. */
const VOLUME_PLUGINS = ['VolumeBinding', 'VolumeRestrictions', 'VolumeZone', 'NodeVolumeLimits'];

export const sandbox = await Sandbox.create();
/** For data and logs. It stays if a test fails. */
export const { folder } = sandbox;
export const api = new ApiServer(folder);

function start(name: string, ...command: string[]): void {
  startLogged(join(folder, `${name}.log`), command, { cwd: folder });
}

// The API server keeps its objects in a member that is not under test.
start(
  'store',
  executable,
  'server',
  '--unsafe-no-fsync',
  '--listen-client-urls=http://127.0.0.1:2379',
);
// The default from Kubernetes 1.35 on.
const gates = '--feature-gates=PodTopologyLabelsAdmission=true';
await api.start('kube-apiserver', ['127.0.0.1:2379'], gates);
start(
  'controllers',
  'kube-controller-manager',
  '--kubeconfig=kubeconfig',
  `--controllers=${CONTROLLERS}`,
  '--root-ca-file=apiserver.crt',
  '--leader-elect=false',
  '--secure-port=0',
);
const scheduler = {
  apiVersion: 'kubescheduler.config.k8s.io/v1',
  kind: 'KubeSchedulerConfiguration',
  clientConnection: { kubeconfig: 'kubeconfig' },
  leaderElection: { leaderElect: false },
  profiles: [{ plugins: { multiPoint: { disabled: VOLUME_PLUGINS.map((name) => ({ name })) } } }],
};
writeFileSync(join(folder, 'scheduler.json'), JSON.stringify(scheduler));
start('scheduler', 'kube-scheduler', '--config=scheduler.json', '--secure-port=0');
await eventually(() => api.run('kubectl get serviceaccount default'));
