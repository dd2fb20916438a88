import { callOnce, type Cluster } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { usageOfAll } from './process-usage.js';
import type { Measurement } from './round.js';
import { benchKey, benchValue, type Workload } from './workloads.js';

const REQUESTS = 1000;

/**
 * Sends the first requests to a new cluster, one after the other. They show how fast members are
 * before V8 has compiled their code, as after a restart or a failover.
 */
export async function measureFirstRequests(
  cluster: Cluster,
  workload: Workload,
): Promise<Measurement> {
  const { clientPort } = await cluster.leader();
  if (!workload.isWrite) {
    await callOnce(clientPort, methods.put, { key: benchKey, value: benchValue });
  }
  const connection = await GrpcConnection.open('127.0.0.1', clientPort);
  const pids = cluster.members.map((member) => member.pid);
  const latencies = new Float64Array(REQUESTS);
  const cpuBefore = usageOfAll(pids).cpuMs;
  const clientCpuBefore = process.cpuUsage();
  const startedAt = performance.now();
  let sentAt = startedAt;
  for (let i = 0; i < REQUESTS; i++) {
    const reply = await new Promise<Parameters<Workload['isRight']>[0]>((resolve) => {
      connection.start(workload.path, workload.next(), resolve);
    });
    if (!workload.isRight(reply)) {
      throw new Error(`${workload.name}: wrong reply, status ${reply.status}`);
    }
    const now = performance.now();
    latencies[i] = now - sentAt;
    sentAt = now;
  }
  const { user, system } = process.cpuUsage(clientCpuBefore);
  const cpuMs = usageOfAll(pids).cpuMs - cpuBefore;
  connection.close();
  latencies.sort();
  return {
    perSecond: (REQUESTS * 1000) / (sentAt - startedAt),
    p50Ms: latencies[REQUESTS / 2] ?? NaN,
    p99Ms: latencies[REQUESTS * 0.99] ?? NaN,
    cpuMsPer1000: (cpuMs * 1000) / REQUESTS,
    clientCpuMsPer1000: (user + system) / REQUESTS,
  };
}
