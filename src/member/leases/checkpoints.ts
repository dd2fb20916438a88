import { CommandKind } from '../../kv/commands.js';
import { recordedSeconds, type StoredLease } from '../../kv/lease-table.js';
import { LeaseCheckpoints } from '../../rpc/generated/raftkv.commands.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';

/** How often the leader looks for leases that need a checkpoint. */
const SCAN_INTERVAL_MS = 5000;
/** Leases whose TTL is at most this many scan intervals (one minute in all) get no checkpoints. */
const SHORT_TTL_INTERVALS = 12;
/**
 * How far the remaining time of a long lease may drop before the lease must get a checkpoint, in
 * scan intervals. This amounts to five minutes, as in etcd.
 */
const MAX_UNRECORDED_INTERVALS = 60;
/** The maximum number of checkpoints in one command, as in etcd. */
const MAX_CHECKPOINTS = 1000;

/**
 * Records the remaining time of long leases in the log, so that the leases expire even if the
 * leader keeps changing (docs/decisions/0020). Such a record is a checkpoint. Only the Lessor of a
 * leader uses this class.
 *
 * Invariant: when `clear` returns true, the lease has no checkpoint, and no checkpoint that was
 * proposed earlier can still be applied to it. This relies on two facts: a leader appends its own
 * proposals in the order in which it made them, and a checkpoint has no effect outside the term in
 * which it was proposed.
 */
export class Checkpoints {
  readonly #intervalMs: number;
  #term = 0;
  /** Clock readings (ms). */
  #termBegunAt = 0;
  #nextScanAt = 0;
  /** The leases that the current scan has not reached yet, or null between two scans. */
  #unscanned: Iterator<StoredLease> | null = null;
  #isRecording = false;
  /**
   * Leases for which a checkpoint was proposed and has not been cleared since. A lease stays in
   * this set even if the proposal failed.
   */
  readonly #proposed = new WeakSet<StoredLease>();
  /** Leases whose checkpoint is being cleared. They get no new one meanwhile. */
  readonly #clearing = new Set<StoredLease>();
  /**
   * The leases in `#clearing` that still need a command to clear their checkpoint. That command is
   * proposed at the end of this turn of the event loop.
   */
  #unsent: StoredLease[] = [];

  constructor(
    private readonly context: MemberContext,
    private readonly propose: Propose,
  ) {
    this.#intervalMs = context.tuning.checkpointScanMs ?? SCAN_INTERVAL_MS;
  }

  beginTerm(term: number): void {
    this.#term = term;
    this.#termBegunAt = this.context.clock.now();
    this.#nextScanAt = this.#termBegunAt + this.#intervalMs;
    this.#unscanned = null;
  }

  /** Proposes the checkpoints that are due, one command at a time. Called periodically. */
  step(): void {
    const now = this.context.clock.now();
    if (now < this.#nextScanAt || this.#isRecording) return;
    const due = this.#scan(now);
    if (due.length === 0) return;
    for (const lease of due) this.#proposed.add(lease);
    this.#isRecording = true;
    this.#propose(
      due,
      (lease) => secondsLeft(lease, now),
      () => (this.#isRecording = false),
    );
  }

  /**
   * Returns true if the lease has no checkpoint, so that a renewal can be confirmed. Otherwise it
   * starts to clear the checkpoint, and the caller must call again.
   */
  clear(lease: StoredLease): boolean {
    if (lease.remainingSeconds === 0 && !this.#proposed.has(lease)) return true;
    if (this.#clearing.has(lease)) return false;
    this.#clearing.add(lease);
    if (this.#unsent.push(lease) === 1) this.context.clock.defer(() => this.#clearUnsent());
    return false;
  }

  #clearUnsent(): void {
    while (this.#unsent.length > 0) {
      const leases = this.#unsent.splice(-MAX_CHECKPOINTS);
      const onEnd = (isApplied: boolean): void => {
        for (const lease of leases) {
          this.#clearing.delete(lease);
          if (isApplied) this.#proposed.delete(lease);
        }
      };
      this.#propose(leases, () => 0, onEnd);
    }
  }

  /**
   * Continues the scan until it is complete, or until it has found enough leases to fill one
   * command.
   */
  #scan(now: number): StoredLease[] {
    const leases = (this.#unscanned ??= this.context.kv().leases.all());
    const due: StoredLease[] = [];
    for (let next = leases.next(); next.done !== true; next = leases.next()) {
      if (this.#isDue(next.value, now)) due.push(next.value);
      if (due.length === MAX_CHECKPOINTS) return due;
    }
    this.#unscanned = null;
    this.#nextScanAt = now + this.#intervalMs;
    return due;
  }

  #isDue(lease: StoredLease, now: number): boolean {
    const ttlMs = 1000 * lease.ttlSeconds;
    if (ttlMs <= SHORT_TTL_INTERVALS * this.#intervalMs) return false;
    if (lease.expiresAt <= now || this.#clearing.has(lease)) return false;
    const maxUnrecordedMs = Math.min(
      MAX_UNRECORDED_INTERVALS * this.#intervalMs,
      // Clients renew after a third of the TTL, so a lease that is renewed regularly never uses up
      // half of its TTL.
      ttlMs / 2,
      // A new leader takes checkpoints more often, because the next election may follow soon.
      (now - this.#termBegunAt) / 4,
    );
    return 1000 * (recordedSeconds(lease) - secondsLeft(lease, now)) >= maxUnrecordedMs;
  }

  #propose(
    leases: readonly StoredLease[],
    secondsToRecord: (lease: StoredLease) => number,
    onEnd: (isApplied: boolean) => void,
  ): void {
    const { logger } = this.context;
    const checkpoints = leases.map((lease) => {
      return {
        id: lease.id,
        grantIndex: lease.grantIndex,
        remainingSeconds: secondsToRecord(lease),
      };
    });
    const request = LeaseCheckpoints.encode({ term: this.#term, checkpoints });
    this.propose(CommandKind.leaseCheckpoint, request, {}, (error) => {
      if (error) {
        logger.debug({ err: error }, 'failed to record the remaining time of leases, trying again');
      }
      onEnd(!error);
    });
  }
}

/** Rounded up, so that no lease ends early. */
function secondsLeft({ expiresAt }: StoredLease, now: number): number {
  return Math.ceil((expiresAt - now) / 1000);
}
