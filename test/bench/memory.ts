import { setTimeout as sleep } from 'node:timers/promises';
import { callOnce, type Cluster } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { usageOf } from './process-usage.js';
import { benchKey, benchValue, type Workload, workloads } from './workloads.js';

const PUTS = 122_000;
const RANGES = 120_000;
const CONNECTIONS = 10;
const IN_FLIGHT = 10;
/**
 * Time for a program to return memory that it no longer needs. V8 begins with this after about half
 * a minute.
 */
const REST_MS = 60_000;
const MEBIBYTE = 2 ** 20;

/** Sends exactly `count` requests, so that a faster program is not measured after more work. */
async function sendAll(port: number, workload: Workload, count: number): Promise<void> {
  let left = count;
  const sendOnConnection = async (): Promise<void> => {
    const connection = await GrpcConnection.open('127.0.0.1', port);
    const sendOneByOne = async (): Promise<void> => {
      while (left-- > 0) {
        const reply = await new Promise<Parameters<Workload['isRight']>[0]>((resolve) => {
          connection.start(workload.path, workload.next(), resolve);
        });
        if (!workload.isRight(reply)) {
          throw new Error(`${workload.name}: wrong reply, status ${reply.status}`);
        }
      }
    };
    await Promise.all(Array.from({ length: IN_FLIGHT }, sendOneByOne));
    connection.close();
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, sendOnConnection));
}

/** Memory of the leader by name of the measurement. */
export async function measureMemory(cluster: Cluster): Promise<Map<string, number>> {
  const { clientPort, pid } = await cluster.leader();
  const residentMebibytes = () => usageOf(pid).residentBytes / MEBIBYTE;
  await callOnce(clientPort, methods.put, { key: benchKey, value: benchValue });
  await sendAll(clientPort, workloads.range, RANGES);
  await sendAll(clientPort, workloads.putRandom, PUTS);
  const afterLoad = residentMebibytes();
  await sleep(REST_MS);
  return new Map([
    ['memory of the leader after 122,000 puts and 120,000 ranges, MiB', afterLoad],
    ['memory of the leader a minute later, MiB', residentMebibytes()],
  ]);
}
