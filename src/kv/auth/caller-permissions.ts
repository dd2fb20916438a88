import { SeededSet } from '../../lib/seeded-map.js';
import type {
  DeleteRangeRequest,
  PutRequest,
  TxnRequest,
} from '../../rpc/generated/etcdserverpb.js';
import { oldAuthRevision, permissionDenied, userEmpty } from '../errors.js';
import type { KeyRange, KeyString } from '../key.js';
import { type LeaseTable, NO_LEASE } from '../lease-table.js';
import { type AuthView, ROOT } from './auth-store.js';
import { CheckedKeys } from './checked-keys.js';
import { type Credentials, TRUSTED } from './permissions.js';

/** Most leases have few keys. They are checked each time, which needs no memory. */
const FEW_KEYS = 32;

/**
 * Checks what one caller may do while authentication is enabled. Each method throws KvError
 * KV_USER_EMPTY, KV_AUTH_OLD_REVISION or KV_PERMISSION_DENIED if the caller may not, and changes
 * nothing.
 */
export class CallerPermissions {
  constructor(
    private readonly view: AuthView,
    /** Null: the caller is not authenticated. */
    private readonly caller: Credentials | null,
    private readonly leases: Pick<LeaseTable, 'find'>,
  ) {}

  /** Requires an existing user, with any permissions. */
  checkUser(): void {
    if (this.view.user(this.#userName()) === undefined) throw permissionDenied();
  }

  /**
   * Requires the role root. Accepts an old auth revision, as in etcd: requests that need root
   * change the revision themselves.
   */
  checkRoot(): void {
    if (!this.view.hasRole(this.#userName(), ROOT)) throw permissionDenied();
  }

  checkRead(range: KeyRange): void {
    if (!this.view.mayRead(this.#currentUserName(), range)) throw permissionDenied();
  }

  checkWrite(range: KeyRange): void {
    if (!this.view.mayWrite(this.#currentUserName(), range)) throw permissionDenied();
  }

  /**
   * The end of a lease deletes its keys. So a caller that attaches a key must be allowed to write
   * all keys of the lease.
   */
  checkPut({ key, lease, prevKv }: PutRequest): void {
    this.checkWrite({ key, rangeEnd: '' });
    if (lease !== NO_LEASE) this.checkWriteLease(lease);
    if (prevKv) this.checkRead({ key, rangeEnd: '' });
  }

  checkDeleteRange(request: DeleteRangeRequest): void {
    this.checkWrite(request);
    if (request.prevKv) this.checkRead(request);
  }

  /**
   * Checks both branches and all nested transactions, because the selected branch reveals the
   * result of the conditions.
   */
  checkTxn(txn: TxnRequest): void {
    // Thousands of puts can name the same lease. Its keys are checked once.
    const leases = new SeededSet<bigint>();
    this.#checkKeys(txn, leases);
    for (const lease of leases.values()) this.checkWriteLease(lease);
  }

  /** Requires read permission for all keys of the lease. */
  checkReadLease(lease: bigint): void {
    this.#checkLease(lease, 'mayRead');
  }

  /** Requires write permission for all keys of the lease. */
  checkWriteLease(lease: bigint): void {
    this.#checkLease(lease, 'mayWrite');
  }

  #checkLease(id: bigint, permission: 'mayRead' | 'mayWrite'): void {
    const lease = this.leases.find(id);
    if (lease === undefined || lease.keys.size === 0) return;
    const user = this.#currentUserName();
    if (this.view.hasRole(user, ROOT)) return;
    const { revision } = this.view;
    const checked =
      lease.checked?.authRevision === revision
        ? lease.checked
        : new CheckedKeys(lease.keys, revision);
    if (lease.keys.size > FEW_KEYS) lease.checked = checked;
    const isAllowed = (key: KeyString) => this.view[permission](user, { key, rangeEnd: '' });
    if (!checked.every(`${permission} ${user}`, isAllowed)) throw permissionDenied();
  }

  /** @param leases receives the leases of the puts, which remain to be checked */
  #checkKeys({ compare, success, failure }: TxnRequest, leases: SeededSet<bigint>): void {
    for (const condition of compare) this.checkRead(condition);
    for (const { request } of [...success, ...failure]) {
      if (request?.case === 'requestRange') {
        this.checkRead(request.value);
      } else if (request?.case === 'requestDeleteRange') {
        this.checkDeleteRange(request.value);
      } else if (request?.case === 'requestTxn') {
        this.#checkKeys(request.value, leases);
      } else if (request?.case === 'requestPut') {
        this.checkPut({ ...request.value, lease: NO_LEASE });
        leases.add(request.value.lease);
      }
    }
  }

  /** Not called by the constructor: an empty transaction needs no user. */
  #userName(): string {
    if (this.caller === null) throw userEmpty();
    return this.caller.user;
  }

  /** Also rejects callers that were authenticated before the last change of users and roles. */
  #currentUserName(): string {
    const user = this.#userName();
    const revision = this.caller?.revision ?? null;
    if (revision !== null && revision < this.view.revision) {
      throw oldAuthRevision(revision, this.view.revision);
    }
    return user;
  }
}

/** Null while authentication is disabled, and for TRUSTED: then everything is allowed. */
export function callerPermissions(
  view: AuthView,
  caller: Credentials | null,
  leases: Pick<LeaseTable, 'find'>,
): CallerPermissions | null {
  return !view.isEnabled || caller === TRUSTED ? null : new CallerPermissions(view, caller, leases);
}
