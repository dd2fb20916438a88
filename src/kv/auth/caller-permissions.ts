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

/**
 * For a lease with at most this many keys, the result of a permission check is not cached, so every
 * check visits all keys. This saves memory, because most leases have few keys.
 */
const FEW_KEYS = 32;

/**
 * Checks what one caller may do while authentication is enabled. Each method throws KvError
 * KV_USER_EMPTY, KV_AUTH_OLD_REVISION or KV_PERMISSION_DENIED if the request is not allowed. The
 * methods do not change replicated state.
 */
export class CallerPermissions {
  constructor(
    private readonly view: AuthView,
    /** Null if the caller is not authenticated. */
    private readonly caller: Credentials | null,
    private readonly leases: Pick<LeaseTable, 'find'>,
  ) {}

  /** Requires that the caller is an existing user. The user needs no particular permission. */
  checkUser(): void {
    if (this.view.user(this.#userName()) === undefined) throw permissionDenied();
  }

  /**
   * Requires the role root. As in etcd, credentials from an older auth revision are accepted here.
   * Otherwise each administrative request, which raises the auth revision, would invalidate the
   * credentials for the next request.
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
   * Requires write permission for the key. As in etcd, a put that attaches the key to a lease also
   * requires write permission for all keys of that lease.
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
   * Checks the conditions, both branches and all nested transactions. A condition needs read
   * permission, because the caller can infer its result by seeing which branch runs.
   */
  checkTxn(txn: TxnRequest): void {
    // Thousands of puts can name the same lease, so collect the leases and check each only once.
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

  /**
   * @param leases collects the leases named in the put operations. This method does not check these
   *   leases; `checkTxn` checks them afterwards.
   */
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

  /**
   * Returns the caller's name, or throws if the caller is not authenticated. The constructor does
   * not check this, because an empty transaction needs no user.
   */
  #userName(): string {
    if (this.caller === null) throw userEmpty();
    return this.caller.user;
  }

  /**
   * Like `#userName`, but also throws if the caller was authenticated before the last change of
   * users and roles.
   */
  #currentUserName(): string {
    const user = this.#userName();
    const revision = this.caller?.revision ?? null;
    if (revision !== null && revision < this.view.revision) {
      throw oldAuthRevision(revision, this.view.revision);
    }
    return user;
  }
}

/**
 * Returns the permission checks for `caller`, or null if everything is allowed. Everything is
 * allowed if authentication is disabled or if `caller` is TRUSTED.
 */
export function callerPermissions(
  view: AuthView,
  caller: Credentials | null,
  leases: Pick<LeaseTable, 'find'>,
): CallerPermissions | null {
  return !view.isEnabled || caller === TRUSTED ? null : new CallerPermissions(view, caller, leases);
}
