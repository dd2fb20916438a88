import assert from 'node:assert/strict';
import { bootstrap, Cluster, type Program } from '../cluster/harness.js';
import { assertMembersEqual } from '../cluster/writers.js';
import { ApiServer } from './api-server.js';
import { list, Mirror, selectorListMs, Writers } from './config-maps.js';

const WRITERS = 8;
const LEADER_KILLS = 3;
/** Acknowledged changes before, during and after each fault. */
const CHANGES = 500;

/** Runs `kube-apiserver` on three members, and kills and pauses leaders while clients write. */
export async function testApiServer(
  apiServer: string,
  program: Program,
  report: (text: string) => void,
): Promise<void> {
  const cluster = await Cluster.start({ program, bootstrap, members: 3 });
  try {
    const server = await ApiServer.start(apiServer, cluster.directory, cluster.endpoints);
    cluster.onDestroy(() => server.stop());
    useKubectl(server);
    report('kubectl creates, patches, lists and deletes objects');

    const mirror = new Mirror(server);
    const writers = new Writers(server, WRITERS);
    cluster.onDestroy(async () => {
      await Promise.all([writers.stop(), mirror.stop()]);
    });
    await writers.progress(CHANGES);
    for (let i = 0; i < LEADER_KILLS; i++) {
      const leader = await cluster.leader();
      await leader.kill();
      await writers.progress(CHANGES);
      leader.start();
      await cluster.ready();
      await writers.progress(CHANGES);
      report(
        `leader ${leader.name} killed and restarted: ${writers.acknowledged} changes acknowledged so far`,
      );
    }
    const paused = await cluster.leader();
    paused.pause();
    await writers.progress(CHANGES);
    paused.resume();
    await cluster.ready();
    await writers.progress(CHANGES);
    report(
      `leader ${paused.name} paused and resumed: ${writers.acknowledged} changes acknowledged so far`,
    );
    await writers.stop();

    const { states } = await list(server);
    writers.assertKept(states);
    await mirror.reach(states);
    report(
      `all ${writers.acknowledged} acknowledged changes are there, ${writers.failed} failed, ${states.size} objects are left. ` +
        `A client saw all of them with ${mirror.lists} list(s) and ${mirror.watches} watch(es)`,
    );
    report(
      `a consistent list with a selector takes ${(await selectorListMs(server)).toFixed(1)} ms`,
    );
    await mirror.stop();
    await server.stop();
    await assertMembersEqual(cluster);
  } finally {
    await cluster.destroy();
  }
}

function useKubectl(server: ApiServer): void {
  const deployment = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web', namespace: 'shop' },
    spec: {
      selector: { matchLabels: { app: 'web' } },
      template: {
        metadata: { labels: { app: 'web' } },
        spec: { containers: [{ name: 'web', image: 'web:1' }] },
      },
    },
  };
  const replicas = () => server.kubectl('get deployment web -n shop -o jsonpath={.spec.replicas}');
  server.kubectl('create namespace shop');
  server.kubectl('apply -f -', JSON.stringify(deployment));
  assert.equal(replicas(), '1');
  server.kubectl('patch deployment web -n shop -p {"spec":{"replicas":3}}');
  assert.equal(replicas(), '3');
  server.kubectl('scale deployment web -n shop --replicas 2');
  assert.equal(replicas(), '2');
  assert.equal(server.kubectl('get deployments -A -l app!=other -o name'), 'deployment.apps/web\n');
  server.kubectl('delete deployment web -n shop');
  assert.equal(server.kubectl('get deployments -n shop -o name'), '');
}
