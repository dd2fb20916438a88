import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, type MemberProcess, type Program } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { framed, GrpcConnection } from '../wire/grpc-connection.js';
import { encode } from '../wire/protobuf.js';
import { runLoad, summaryOf } from './load.js';
import { usageOf } from './process-usage.js';
import { keepAlive } from './workloads.js';

const MEMBERS = 3;
const TTL_SECONDS = 3600;
const IN_FLIGHT = 500;
const SETTLE_MS = 10_000;
const IDLE_WINDOW_MS = 20_000;
const MEBIBYTE = 2 ** 20;

/**
 * Grants `count` leases with a key each. Reports the memory and CPU time of idle members before and
 * after, and the keep-alives per second that the leader then serves.
 */
export async function measureLeases(program: Program, count: number): Promise<string[]> {
  const cluster = await Cluster.start({ program, members: MEMBERS });
  try {
    const leader = await cluster.leader();
    const follower = cluster.members.find((member) => member !== leader) as MemberProcess;
    const rows: string[] = [];
    const tell = async (when: string) => {
      await sleep(SETTLE_MS);
      for (const [role, member] of [
        ['leader', leader],
        ['follower', follower],
      ] as const) {
        const { cpuPercent, residentMiB } = await idleUsage(member);
        rows.push(
          `${program} ${role} ${when}: ${residentMiB.toFixed(0)} MiB, ${cpuPercent.toFixed(2)} % of a CPU`,
        );
      }
    };
    await tell('without leases');
    const connection = await GrpcConnection.open('127.0.0.1', leader.clientPort);
    const begun = performance.now();
    await forEach(count, async (id) => {
      await mustSucceed(
        connection,
        methods.leaseGrant.path,
        encode(methods.leaseGrant.request, idAndTtl(id)),
      );
      const request = { key: `key-${id}`, value: 'x', lease: id };
      await mustSucceed(connection, methods.put.path, encode(methods.put.request, request));
    });
    const perSecond = (2 * count) / ((performance.now() - begun) / 1000);
    rows.push(
      `${program}: ${count} leases granted, a key put with each: ${perSecond.toFixed(0)} requests/s`,
    );
    await tell(`with ${count} leases`);
    connection.close();
    const shape = {
      port: leader.clientPort,
      connections: 10,
      inFlight: 100,
      warmUpMs: 2000,
      windowMs: 5000,
    };
    const load = summaryOf([await runLoad(keepAlive(count), shape, () => undefined)]);
    const figures = `p50 ${load.p50Ms.toFixed(1)} ms, p99 ${load.p99Ms.toFixed(1)} ms`;
    rows.push(
      `${program}: ${load.perSecond.toFixed(0)} keep-alives/s of streams of one each, ${figures}`,
    );
    return rows;
  } finally {
    await cluster.destroy();
  }
}

const idAndTtl = (id: bigint) => ({ TTL: TTL_SECONDS, ID: id });

async function idleUsage(
  member: MemberProcess,
): Promise<{ cpuPercent: number; residentMiB: number }> {
  const before = usageOf(member.pid);
  const since = performance.now();
  await sleep(IDLE_WINDOW_MS / 2);
  const after = usageOf(member.pid);
  const cpuPercent = ((after.cpuMs - before.cpuMs) / (performance.now() - since)) * 100;
  return { cpuPercent, residentMiB: after.residentBytes / MEBIBYTE };
}

/** Calls `run` for 1 to `count`, with limited concurrency. */
async function forEach(count: number, run: (id: bigint) => Promise<void>): Promise<void> {
  let next = 1;
  const worker = async () => {
    while (next <= count) await run(BigInt(next++));
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker));
}

function mustSucceed(connection: GrpcConnection, path: string, message: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    connection.start(path, framed(message), ({ status, message: text }) => {
      if (status === 0) resolve();
      else reject(new Error(`${path}: status ${status} ${text}`));
    });
  });
}
