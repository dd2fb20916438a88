import assert from 'node:assert/strict';
import { eventually, workFolder } from '../../support/programs.js';
import { bootstrap, Cluster, program } from '../../system/cluster/harness.js';
import { Workload } from '../../system/cluster/workloads.js';
import { ApiServer } from './api-server.js';

const PATH = '/api/v1/namespaces/default/configmaps';
const WRITERS = 8;
const LEADER_KILLS = 3;
/** Acknowledged changes before, during and after each fault. */
const CHANGES = 500;

interface ConfigMap {
  readonly metadata: { readonly name: string };
  readonly data: { readonly state: string };
}

/** Runs `kube-apiserver` on three members, and kills and pauses leaders while clients write. */
export async function testApiServer(apiServer: string): Promise<void> {
  const cluster = await Cluster.start({ program, bootstrap, members: 3 });
  const api = new ApiServer(workFolder('kubernetes'));
  await api.start(apiServer, cluster.endpoints);
  const replicas = await api.run(`kubectl create deployment web --image=web >&2
    kubectl scale deployment web --replicas=2 >&2
    kubectl get deployments --selector=app=web --output='jsonpath={..spec.replicas}'
    kubectl delete deployment web >&2`);
  assert.equal(replicas, '2');

  const acknowledged: string[] = [];
  const watched = new Set<string>();
  const mirror = new Map<string, object>();
  await api.watch<ConfigMap>(PATH, (object, isDeleted) => {
    const { name } = object.metadata;
    watched.add(`${name} ${isDeleted ? 'deleted' : object.data.state}`);
    if (isDeleted) mirror.delete(name);
    else mirror.set(name, object.data);
  });
  let count = 0;
  const changeObject = async () => {
    const number = count++;
    const name = `object-${number}`;
    const change = async (state: string, method: string, path: string, body?: object) => {
      assert.ok(await api.send(method, path, body));
      acknowledged.push(`${name} ${state}`);
    };
    await change('created', 'POST', PATH, { metadata: { name }, data: { state: 'created' } });
    await change('patched', 'PATCH', `${PATH}/${name}`, { data: { state: 'patched' } });
    if (number % 4 === 0) await change('deleted', 'DELETE', `${PATH}/${name}`);
  };
  // After an error, the state of the object is unknown, so the writer begins another one.
  const writers = Array.from(
    { length: WRITERS },
    () => new Workload('objects', () => eventually(changeObject)),
  );
  const progress = () => {
    const wanted = acknowledged.length + CHANGES;
    return eventually(() => assert.ok(acknowledged.length >= wanted, 'the writers are stuck'));
  };

  for (let kills = 0; kills < LEADER_KILLS; kills++) {
    await progress();
    const leader = await cluster.leader();
    await leader.kill();
    await progress();
    leader.start();
    await cluster.ready();
  }
  const paused = await cluster.leader();
  paused.pause();
  await progress();
  paused.resume();
  await progress();
  await Promise.all(writers.map((writer) => writer.stop()));

  await eventually(async () => {
    const missed = acknowledged.filter((change) => !watched.has(change));
    assert.deepEqual(missed, []);
    const list = await api.send<{ items: ConfigMap[] }>('GET', PATH);
    const stored = new Map(list?.items.map(({ metadata, data }) => [metadata.name, data]));
    assert.deepEqual(stored, mirror);
  });
  console.log(`one watch has received all ${acknowledged.length} acknowledged changes`);
  await cluster.destroy();
}
