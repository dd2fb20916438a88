// examples/kubernetes/api.yaml under Kubernetes' API server and controllers. The tests change one
// Deployment, one after the other.
import assert from 'node:assert/strict';
import { before, describe, test } from 'node:test';
import { eventually, readProjectFile } from '../../support/programs.js';
import { api } from './kubernetes/cluster.js';
import { failures, podsIn, type PodWorker, startNodes } from './kubernetes/kubelet.js';
import { serveServices } from './kubernetes/network.js';
import { assertMembers, leaderOf, plainRequests } from './support.js';

const SERVICE = 'http://api.default.svc';
const TENANTS = [...'abcdef'];
const ONLY_COPY = /"level":40.*the only copy of the data/;
const commands = readProjectFile('examples/kubernetes/api.yaml').match(/(?<=^# +)kubectl .*/gm);

await serveServices();
await startNodes();

const pods = () => podsIn('default');
const scale = (replicas: number) => api.run(`kubectl scale deployment/api --replicas=${replicas}`);
const deleteAll = () => api.run('kubectl delete pod --selector=app=api --timeout=5m');
const setFlag = (pod: PodWorker) => raftkv(pod, 'raftkv put flags/new-checkout true');
const raftkv = (pod: PodWorker, line: string) => pod.exec(`${line} --embedded`);

async function assertAllTenantsServed(serving: readonly PodWorker[]): Promise<void> {
  const answers = await Promise.all(serving.map((pod) => pod.get('http', '/work')));
  const tenants = answers.flatMap(({ text }) => (JSON.parse(text) as { tenants: [] }).tenants);
  assert.deepEqual(tenants.sort(), TENANTS);
}

/** Waits until this many pods remain, are the only members, and work. Returns the leader. */
async function settled(replicas = 3): Promise<PodWorker> {
  await api.run('kubectl rollout status deployment/api --timeout=5m');
  const members = await eventually(async () => {
    assert.equal(pods().length, replicas);
    await assertAllTenantsServed(pods());
    const names = pods().map(({ pod }) => pod.metadata.name);
    return assertMembers((line) => raftkv(pods()[0]!, line), names.sort(), replicas);
  });
  assert.deepEqual(failures.splice(0), []);
  assert.equal(new Set(pods().map(({ pod }) => pod.spec.nodeName)).size, replicas, 'nodes in use');
  return pods().find(({ pod }) => pod.metadata.name === leaderOf(members))!;
}

async function assertDataKept(replicas = 3): Promise<void> {
  const leader = await settled(replicas);
  assert.equal((await leader.get('http', '/checkout')).text, '{"checkout":"new"}');
}

describe('examples/kubernetes/api.yaml', () => {
  before(async () => {
    // Only three nodes accept the pods, and the scheduler would prefer to use only one.
    await api.run(`kubectl taint nodes node3 node4 node5 node6 node7 reserved:NoSchedule
      kubectl taint nodes node1 node2 busy:PreferNoSchedule
      kubectl label namespace default pod-security.kubernetes.io/enforce=restricted`);
    await api.run(commands?.join('\n') ?? assert.fail('the manifest has no commands'));
    await setFlag(await settled());
    // A new service has no route until the proxy has noticed its first ready pod.
    await eventually(async () => assert.ok((await fetch(`${SERVICE}/readyz`)).ok));
  });

  test('a rollout fails no request', async (t) => {
    const writes = plainRequests('PUT', `${SERVICE}/flags/other`, true);
    t.after(() => writes.stop());
    await api.run('kubectl rollout restart deployment/api');
    await assertDataKept();
    await writes.progress(1);
  });

  test('the data survives when all pods are deleted, twice in a row', async () => {
    const old = pods();
    await deleteAll();
    await deleteAll();
    await assertDataKept();
    for (const pod of old) assert.doesNotMatch(pod.log, ONLY_COPY);
  });

  test('the work continues while the node of the leader is halted', async () => {
    const leader = await settled();
    const others = pods().filter((pod) => pod !== leader);
    const reports = () =>
      others.flatMap(({ log }) => log.match(/sending the report/g) ?? []).length;
    await leader.failNode(async () => {
      const earlier = reports();
      await eventually(() => assertAllTenantsServed(others));
      await eventually(() => assert.ok(reports() > earlier, 'the job runs'));
    });
    await assertDataKept();
  });

  test('pods request CPU time, and one that cannot hand over in time warns', async () => {
    const requests = await api.run('kubectl get pods --output=jsonpath={..requests.cpu}');
    assert.equal(requests.split(' ').length, 3);
    const leader = await settled();
    const starved = pods().filter((pod) => pod !== leader);
    for (const pod of starved) pod.signal('STOP');
    await api.run(`kubectl delete pod ${leader.pod.metadata.name} --timeout=5m`);
    for (const pod of starved) pod.signal('CONT');
    await assertDataKept();
    assert.match(leader.log, /"level":40.*CPU.*raftkv repair.*without a complete hand-over/);
  });

  test('the data survives when the pod of a single replica is deleted', async () => {
    await scale(1);
    await settled(1);
    await deleteAll();
    await assertDataKept(1);
  });

  test('the last pod warns that the data ends with it', async () => {
    const last = await settled(1);
    await scale(0);
    await eventually(() => assert.equal(pods().length, 0));
    assert.match(last.log, ONLY_COPY);
  });

  test('SIGTERM ends a replica that is process 1 and still waits for the others', async () => {
    await scale(1);
    await eventually(() => assert.match(pods()[0]?.log ?? '', /waiting to join a cluster/));
    await scale(0);
    await eventually(() => assert.equal(pods().length, 0));
    assert.deepEqual(failures, []);
  });
});
