/*
 * Repairs a cluster that has lost its majority. Used by `raftkv repair` and `EmbeddedNode.repair`.
 */
import { SystemClock } from '../lib/clock.js';
import { type RepairResponse, RepairService } from '../rpc/generated/raftkv.status.js';
import type { Client } from './client.js';
import { ClientError } from './errors.js';

/**
 * This timeout is long because the member waits up to one election timeout for its peers, and the
 * election timeout may be configured high.
 */
const PLAN_TIMEOUT_MS = 60_000;
/** This timeout is long because the member reads all its data twice during the repair. */
const RESTART_TIMEOUT_MS = 300_000;
const POLL_MS = 50;

/** Credentials that are sent with each request, because a normal login needs a leader. */
export interface RepairLogin {
  readonly user?: string;
  readonly password?: string;
}

/**
 * Asks a member what would happen if the cluster were repaired from that member's data. The request
 * changes nothing.
 */
export function planRepair(client: Client, login: RepairLogin): Promise<RepairResponse> {
  return client.call(RepairService.Repair, login, {
    timeoutMs: PLAN_TIMEOUT_MS,
    isIdempotent: true,
  });
}

/**
 * Repairs the cluster from the data of the member that answered `planRepair`. That member checks
 * again that the majority is lost. Resolves to the member's state once the member is running in the
 * repaired cluster, which has a new cluster id.
 */
export async function executeRepair(
  client: Client,
  login: RepairLogin,
  { memberId, clusterId }: RepairResponse,
): Promise<RepairResponse> {
  const { Repair } = RepairService;
  await client.call(Repair, { ...login, memberId }, { timeoutMs: PLAN_TIMEOUT_MS });
  const clock = new SystemClock();
  const deadline = clock.now() + RESTART_TIMEOUT_MS;
  while (clock.now() < deadline) {
    const options = { timeoutMs: deadline - clock.now(), isIdempotent: true, waitForReady: true };
    const state = await client.call(Repair, login, options);
    if (state.clusterId !== clusterId) return state;
    await clock.sleep(POLL_MS);
  }
  throw new ClientError('CLIENT_TIMEOUT', "the repair has not finished yet; see the member's log");
}
