import type { Clock } from '../../lib/clock.js';
import type { CallContext, CallStatus } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { EtcdError, Status, STATUS_NAMES } from '../../rpc/status.js';
import type { RequestSummary } from './request-summary.js';

/**
 * Which successful calls are recorded: methods with the option `audit: ADMIN`, or also writes
 * (`all`). Rejected calls always are.
 */
export type AuditLevel = 'changes' | 'all';

/** One call in the audit log. It never contains values, passwords or tokens. */
export interface AuditEntry {
  /** `/etcdserverpb.KV/Put` */
  readonly method: string;
  /** Null when the caller is not authenticated. For `Authenticate` see `about.user`. */
  readonly user: string | null;
  /** See CallContext.peerAddress. */
  readonly from: string;
  /** The common name of the client's verified certificate. */
  readonly commonName: string | null;
  /**
   * The name of the gRPC status, such as `OK`. After some errors, such as a timeout, the change may
   * have been made.
   */
  readonly outcome: string;
  /** The error text that the client received. */
  readonly reason?: string;
  readonly about: RequestSummary;
  /** The number of rejected calls before this entry that are not recorded. */
  readonly omitted?: number;
}

export interface AuditOptions {
  /** Receives the entries. Must not throw. */
  readonly sink: (entry: AuditEntry) => void;
  readonly level: AuditLevel;
}

/** Texts of rejections whose status code does not identify them. */
const REJECTION_TEXTS = new Set<string>([EtcdError.userEmpty, EtcdError.permissionDenied]);

/**
 * Rejected calls without a user that are recorded per hour. Otherwise anybody who can connect could
 * fill the files of the log within minutes, and so remove all other entries.
 */
export const MAX_ANONYMOUS = 500;
const HOUR_MS = 3_600_000;

/** Decides which calls the audit log contains. */
export class Audit {
  #anonymous = 0;
  #omitted = 0;
  #hour = 0;

  constructor(
    private readonly options: AuditOptions,
    private readonly clock: Pick<Clock, 'now'>,
  ) {}

  /** Called when a call has ended, and for each rejected watch of a watch stream. */
  record(
    method: Method,
    call: CallContext,
    failure: CallStatus | null,
    summarize: () => RequestSummary,
  ): void {
    if (!this.#isRecorded(method, failure)) return;
    const user = call.caller?.user ?? null;
    if (failure !== null && user === null && !this.#admitsAnonymous()) return;
    const about = summarize();
    // The method Alarm lists alarms (GET) and changes them. Listing is not recorded.
    if (failure === null && about['action'] === 'GET') return;
    const { peerAddress: from, peerCommonName: commonName } = call;
    const outcome = STATUS_NAMES.get(failure?.code ?? Status.OK) ?? 'UNKNOWN';
    const omitted = this.#omitted;
    this.#omitted = 0;
    this.options.sink({
      method: method.path,
      user,
      from,
      commonName,
      outcome,
      about,
      ...(failure && { reason: failure.message }),
      ...(omitted > 0 && { omitted }),
    });
  }

  #isRecorded({ audit }: Method, failure: CallStatus | null): boolean {
    if (audit === 'ADMIN' || (audit === 'WRITE' && this.options.level === 'all')) return true;
    if (failure === null) return false;
    const { code, message } = failure;
    return (
      code === Status.PERMISSION_DENIED ||
      code === Status.UNAUTHENTICATED ||
      REJECTION_TEXTS.has(message)
    );
  }

  #admitsAnonymous(): boolean {
    const hour = Math.floor(this.clock.now() / HOUR_MS);
    if (hour !== this.#hour) this.#anonymous = 0;
    this.#hour = hour;
    const isAdmitted = this.#anonymous < MAX_ANONYMOUS;
    if (isAdmitted) this.#anonymous++;
    else this.#omitted++;
    return isAdmitted;
  }
}
