// Run by package.slow.test.ts in a project of its own: the package in CommonJS.
'use strict';
const { ClientError, startNode } = require('raftkv');
const client = require('raftkv/client');
const etcd = require('raftkv/etcd');
const { testCluster } = require('raftkv/testing');

async function putAndGet(coordinator) {
  await coordinator.put('a', 'b');
  return (await coordinator.get('a')).value;
}

async function main() {
  const node = await startNode({ name: 'commonjs', dataDir: 'commonjs-data' });
  await node.ready();
  const embedded = await putAndGet(node.coordinator());
  await node.close();

  const cluster = await testCluster({ seed: 1 });
  const inMemory = await cluster.run(putAndGet(cluster.coordinator()));
  await cluster.close();

  const classes =
    new Set([ClientError, client.ClientError, etcd.ClientError]).size === 1
      ? 'one class'
      : 'two classes';
  const build = (await import('raftkv')).startNode === startNode ? 'the ES module' : 'a copy';
  process.stdout.write(
    `embedded ${embedded}, in memory ${inMemory}, ${classes} of errors, ${build}\n`,
  );
}

void main();
