import {
  ClusterService,
  KVService,
  type LeaseGrantResponse,
  type LeaseKeepAliveResponse,
  type LeaseRevokeResponse,
  LeaseService,
  MaintenanceService,
} from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import { checkOptions } from './errors.js';
import { deleteRequest, putRequest, rangeRequest, TXN } from './messages.js';
import type {
  Answer,
  Bytes,
  CallOptions,
  DeleteRequestOptions,
  DeleteResponse,
  GetRequestOptions,
  GetResponse,
  MemberListResponse,
  PutRequestOptions,
  PutResponse,
  StatusResponse,
  Txn,
  TxnResponse,
  Watcher,
  WatchRequestOptions,
} from './types.js';

/**
 * A client for the etcd API. Every call eventually returns a response or fails with a ClientError.
 */
export abstract class Client {
  /**
   * Calls a method of one of the gRPC services that `raftkv/etcd` exports, such as
   * `MaintenanceService.Defragment`.
   */
  abstract call<Request, Response>(
    method: Method<Request, Response>,
    request: Input<Request>,
    options?: CallOptions,
  ): Promise<Answer<Response>>;

  /**
   * Watches a key, or the range up to `rangeEnd`, until the watcher is closed.
   * @throws {@link ClientError} `CLIENT_ABORTED` if the client is closed
   */
  abstract watch(key: Bytes, options?: WatchRequestOptions): Watcher;

  /** Fires when the client is closed. */
  abstract readonly closed: AbortSignal;

  /** Ends all watches, and rejects pending calls with CLIENT_ABORTED. */
  abstract close(): void;

  /** Reads a key, or the range up to `rangeEnd`. Linearizable, unless `serializable` is set. */
  async get(key: Bytes, options: GetRequestOptions = {}, call?: CallOptions): Promise<GetResponse> {
    const requireLeader = options.serializable !== true;
    return this.call(KVService.Range, rangeRequest(key, options), { requireLeader, ...call });
  }

  /** Writes a key. After an error with `maybeApplied`, the key may have been written. */
  async put(
    key: Bytes,
    value: Bytes,
    options?: PutRequestOptions,
    call?: CallOptions,
  ): Promise<PutResponse> {
    return this.call(KVService.Put, putRequest(key, value, options), call);
  }

  /** Deletes a key, or the range up to `rangeEnd`. */
  async del(
    key: Bytes,
    options?: DeleteRequestOptions,
    call?: CallOptions,
  ): Promise<DeleteResponse> {
    return this.call(KVService.DeleteRange, deleteRequest(key, options), call);
  }

  /** Executes a transaction atomically, at one revision. */
  async txn(txn: Txn, call?: CallOptions): Promise<TxnResponse> {
    checkOptions('txn', txn, TXN);
    return this.call(KVService.Txn, txn, call);
  }

  /**
   * Creates a lease, which expires unless it is renewed. If the TTL is below the server's minimum,
   * the server uses the minimum instead.
   * @param ID the id of the new lease. By default, the server selects one
   */
  leaseGrant(ttlSeconds: number, ID = 0n, call?: CallOptions): Promise<Answer<LeaseGrantResponse>> {
    return this.call(LeaseService.LeaseGrant, { TTL: ttlSeconds, ID }, call);
  }

  /**
   * Deletes a lease and its keys. Rejects with the reason `LEASE_NOT_FOUND` if the lease does not
   * exist.
   */
  leaseRevoke(ID: bigint, call?: CallOptions): Promise<Answer<LeaseRevokeResponse>> {
    return this.call(LeaseService.LeaseRevoke, { ID }, { isUrgent: true, ...call });
  }

  /** Renews the lease once. A TTL of 0 in the response means that the lease does not exist. */
  leaseKeepAlive(ID: bigint, call?: CallOptions): Promise<Answer<LeaseKeepAliveResponse>> {
    const options = { isHarmless: true, isUrgent: true, ...call };
    return this.call(LeaseService.LeaseKeepAlive, { ID }, options);
  }

  /**
   * Lists the cluster's members, as known to the member that answers the call. This works even if
   * the cluster has no leader.
   */
  memberList(call?: CallOptions): Promise<MemberListResponse> {
    return this.call(ClusterService.MemberList, {}, { requireLeader: false, ...call });
  }

  /**
   * Returns the status of the member that answers the call. To query a particular member, use a
   * client whose only endpoint is that member.
   */
  status(call?: CallOptions): Promise<StatusResponse> {
    return this.call(MaintenanceService.Status, {}, call);
  }
}
