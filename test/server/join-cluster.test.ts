import assert from 'node:assert/strict';
import { test } from 'node:test';
import { programConfig } from '../../src/config/config.js';
import { requireBootstrap } from '../../src/config/server-config.js';
import { FIRST_COMMAND_VERSION } from '../../src/kv/commands.js';
import { ClusterDescription } from '../../src/rpc/generated/raftkv.raft.js';
import { requireNewCluster } from '../../src/server/join-cluster.js';

const { config } = programConfig(
  {
    name: 'a',
    initialAdvertisePeerUrls: ['http://a:2380'],
    initialCluster: 'a=http://a:2380,b=http://b:2380,c=http://c:2380',
  },
  (key) => key,
);

/** Checks the start of `a` without data, while the others report these command versions. */
function startBeside(...versions: number[]): void {
  const { clusterId, members } = requireBootstrap(config);
  const answers = versions.map((commandVersion) => {
    const unstarted = members.map(({ id, peerURLs }) => ({ id, peerURLs }));
    const encoded = ClusterDescription.encode({ clusterId, commandVersion, members: unstarted });
    return { url: 'http://b:2380', description: ClusterDescription.decode(encoded) };
  });
  requireNewCluster(config, answers);
}

test('a member does not bootstrap a cluster that runs command version 1', () => {
  assert.throws(() => startBeside(1, 1), { code: 'MEMBER_CLUSTER_OUTDATED' });
});

test('one member of 0.2.0 without the data of the cluster does not make it outdated', () => {
  assert.doesNotThrow(() => startBeside(1, FIRST_COMMAND_VERSION));
  assert.doesNotThrow(() => startBeside());
});
