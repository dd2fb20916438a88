import { randomBytes, randomInt } from 'node:crypto';
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { EtcdError } from '../src/rpc/status.js';
import { methods } from '../test/support/wire/etcd-messages.js';
import type { GrpcConnection } from '../test/support/wire/grpc-connection.js';
import { encode } from '../test/support/wire/protobuf.js';
import { callOnce, type Cluster } from '../test/system/cluster/harness.js';
import { connectTo, type Contestant, withClusters } from './contestants.js';
import { always, type Workload } from './load.js';

const DEADLINE_MS = 2000;
const DEADLINE = [['grpc-timeout', `${DEADLINE_MS}m`]] as const;
/** Requests per second before and after the spike, and of the second client during it. */
const CALM_RATE = 30;
const QUIET_RATE = 10;
const LEASE_TTL_SECONDS = 5;
const CGROUPS = '/sys/fs/cgroup';
const PERIOD_MICROSECONDS = 100_000;

const value = randomBytes(1024);
/** Half puts and half gets. */
const MIXED = Array.from({ length: 1000 }, (_, number) => `key-${number}`).flatMap((key) => [
  always(methods.put.path, encode(methods.put.request, { key, value })),
  always(methods.range.path, encode(methods.range.request, { key: `key-${randomInt(1000)}` })),
]);
const RENEWAL = always(
  methods.leaseKeepAlive.path,
  encode(methods.leaseKeepAlive.request, { ID: 1 }),
);

interface Spike {
  /** The CPU limit of each member, in thousandths of a core. */
  readonly millicores: number;
  /** Requests per second. */
  readonly rate: number;
  readonly seconds: number;
}

/** Sends a spike of requests to a new cluster whose members have a CPU limit. */
export async function measureSpike(contestant: Contestant, { millicores, rate, seconds }: Spike) {
  await withClusters([contestant], async ([runner]) => {
    const { cluster } = runner!;
    const { clientPort } = await cluster.leader();
    const ask = (method: typeof methods.put, fields = {}) => callOnce(clientPort, method, fields);
    const term = async () => Number((await ask(methods.status))['raftTerm']);
    await ask(methods.put, { key: 'first' });
    await ask(methods.leaseGrant, { ID: 1, TTL: LEASE_TTL_SECONDS });
    const termBefore = await term();
    const limit = limitCpu(cluster, millicores) ? `${millicores}m` : 'no CPU limit';

    const busy = await Promise.all(cluster.members.map(connectTo));
    const quiet = await Promise.all(cluster.members.map(connectTo));
    const calmSeconds = seconds / 5;
    const afterSeconds = (2 * seconds) / 3;
    const totalSeconds = calmSeconds + seconds + afterSeconds;
    const renewing = offer(quiet, [RENEWAL], 3 / LEASE_TTL_SECONDS, totalSeconds);
    await offer(busy, MIXED, CALM_RATE, calmSeconds);
    const [during, beside] = await Promise.all([
      offer(busy, MIXED, rate, seconds),
      offer(quiet, MIXED, QUIET_RATE, seconds),
    ]);
    const after = await offer(busy, MIXED, CALM_RATE, afterSeconds);
    await renewing;
    const hasLease = await ask(methods.leaseTimeToLive, { ID: 1 }).then(
      ({ TTL }) => Number(TTL) >= 0,
      () => false,
    );
    await sleep(DEADLINE_MS);
    const elections = (await term()) - termBefore;

    const failedPercent = ({ sent, inTime }: Counts) => 100 * (1 - inTime / sent);
    const values = {
      'answered in time, per second': during.inTime / seconds,
      'refused, per second': during.refused / seconds,
      'failed for a quiet client, %': failedPercent(beside),
      'failed after the spike, %': failedPercent(after),
      'leases lost': hasLease ? 0 : 1,
      elections,
    };
    for (const [name, value] of Object.entries(values)) {
      contestant.report(`${limit}, ${rate}/s: ${name}`, value);
    }
  });
}

interface Counts {
  sent: number;
  inTime: number;
  refused: number;
}

/**
 * Sends requests on schedule, to each member in turn, whether or not earlier ones were answered.
 * Resolves after the last one is sent. The counts are final when its deadline has passed.
 */
async function offer(
  connections: readonly GrpcConnection[],
  kinds: readonly Workload[],
  perSecond: number,
  seconds: number,
): Promise<Counts> {
  const counts = { sent: 0, inTime: 0, refused: 0 };
  const begunAt = performance.now();
  for (; counts.sent < perSecond * seconds; counts.sent++) {
    const dueAt = begunAt + (1000 * counts.sent) / perSecond;
    const earlyMs = dueAt - performance.now();
    if (earlyMs > 0) await sleep(earlyMs);
    const { path, next } = kinds[counts.sent % kinds.length]!;
    connections[counts.sent % connections.length]!.start(
      path,
      next(),
      (reply) => {
        if (reply.message === EtcdError.tooManyRequests) counts.refused++;
        else if (reply.status === 0 && performance.now() - dueAt <= DEADLINE_MS) counts.inTime++;
      },
      DEADLINE,
    );
  }
  return counts;
}

/** Moves each member into a cgroup of its own. Returns false, and says why, if it cannot. */
function limitCpu(cluster: Cluster, millicores: number): boolean {
  const quota = (PERIOD_MICROSECONDS * millicores) / 1000;
  const isVersion2 = existsSync(join(CGROUPS, 'cgroup.controllers'));
  // With the highest weight, other programs on the machine take little of the quota away.
  const settings = isVersion2
    ? { 'cpu.max': `${quota} ${PERIOD_MICROSECONDS}`, 'cpu.weight': 10_000 }
    : { 'cpu.cfs_quota_us': quota, 'cpu.shares': 100_000 };
  try {
    for (const member of cluster.members) {
      const group = join(CGROUPS, isVersion2 ? '' : 'cpu', `raftkv-bench-${member.pid}`);
      mkdirSync(group);
      cluster.onDestroy(() => member.kill().then(() => rmdirSync(group)));
      for (const [file, setting] of Object.entries({ ...settings, 'cgroup.procs': member.pid })) {
        writeFileSync(join(group, file), String(setting));
      }
    }
    return true;
  } catch (error) {
    console.error(`The members have no CPU limit, which needs Linux and root: ${String(error)}`);
    return false;
  }
}
