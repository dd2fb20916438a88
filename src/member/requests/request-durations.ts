import type { Ticket } from '../../admission/admission.js';
import { COMMANDS } from '../../kv/command-table.js';
import { AuthOperation, CommandKind } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { Clock } from '../../lib/clock.js';
import { exponentialBounds, OutcomeHistograms } from '../../lib/histogram.js';
import type { Done } from '../calls.js';
import { MemberError } from '../errors.js';

const AUTH_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(AuthOperation).map(([name, operation]) => [
    operation,
    name === 'authenticate'
      ? 'Authenticate'
      : `Auth${name.charAt(0).toUpperCase()}${name.slice(1)}`,
  ]),
);

/** The name of a command in etcd's metrics. */
export function requestMetricName(kind: CommandKind, request: Uint8Array): string {
  if (kind === CommandKind.auth) return AUTH_NAMES.get(request[0] ?? 0) ?? 'unknown';
  return COMMANDS[kind].metricName;
}

/**
 * Histograms of how long clients wait for this member to respond, in seconds, for each type of
 * request. The histogram buckets are the same as in etcd.
 */
export class RequestDurations extends OutcomeHistograms {
  constructor(private readonly clock: Clock) {
    super(exponentialBounds(0.001, 2, 14));
  }

  /**
   * Wraps `done` to measure the time until it is called. An error from the state machine counts as
   * a success. A request counts as failed only if it was not executed or its outcome is unknown.
   * The wrapper holds no reference to the request, which would otherwise stay in memory until the
   * outcome is known.
   *
   * @param type see requestMetricName
   * @param arrivedAt the clock reading (ms) at which the request arrived
   * @param ticket the request's ticket from admission control, to release when the request ends
   */
  timed(type: string, done: Done<KvResult>, arrivedAt: number, ticket?: Ticket): Done<KvResult> {
    return (error, result) => {
      const hasSucceeded = !(error instanceof MemberError);
      ticket?.leave(hasSucceeded);
      this.observe(type, hasSucceeded, (this.clock.now() - arrivedAt) / 1000);
      done(error, result);
    };
  }
}
