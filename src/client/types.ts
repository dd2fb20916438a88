import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  MemberListResponse as WireMemberListResponse,
  PutRequest,
  PutResponse as WirePutResponse,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  StatusResponse as WireStatusResponse,
  TxnRequest,
  TxnResponse as WireTxnResponse,
} from '../rpc/generated/etcdserverpb.js';
import type { KeyValue } from '../rpc/generated/mvccpb.js';
import type { Input } from '../rpc/message.js';

export type { KeyValue, ResponseHeader };

/** A key or a value. Strings are encoded as UTF-8. */
export type Bytes = Uint8Array | string;

/** The options of every call. An unknown option causes the error `CLIENT_BAD_ARGUMENT`. */
export interface CallOptions {
  /** Cancels the call, which then rejects with `CLIENT_ABORTED`. */
  readonly signal?: AbortSignal | undefined;
  /** Timeout of the whole call, in milliseconds. It includes connecting and repeated attempts. */
  readonly timeoutMs?: number | undefined;
  /**
   * By default, a call fails at once when no endpoint is reachable. If this option is true, the
   * client keeps trying to connect until the call times out.
   */
  readonly waitForReady?: boolean;
  /**
   * Whether the request can safely be applied more than once. Default: true only for read-only
   * requests.
   */
  readonly isIdempotent?: boolean;
  /**
   * If true, a member without a leader rejects the call. Default: true, except for methods such as
   * `status`, which a member answers without involving other members.
   */
  readonly requireLeader?: boolean;
  /**
   * If true, the call does not wait for the client's earlier calls.
   * @internal
   */
  readonly isUrgent?: boolean;
  /**
   * Called after each failed attempt that the cluster may have applied, or may still apply.
   * @internal
   */
  readonly onUnknownOutcome?: () => void;
  /**
   * If true, the request changes no key. It is repeated like a read, and never has `maybeApplied`.
   * @internal
   */
  readonly isHarmless?: boolean;
  /**
   * Receives the reason why a call is still waiting or retrying after several seconds.
   * @internal
   */
  readonly onLate?: ((error: Error) => void) | undefined;
}

/** A response of the server. Its header is never missing. */
export type Answer<Response> = {
  readonly [Name in keyof Response]: Name extends 'header' ? ResponseHeader : Response[Name];
};

/** The response of {@link Client.get}. */
export type GetResponse = Answer<RangeResponse>;
/** The response of {@link Client.put}. */
export type PutResponse = Answer<WirePutResponse>;
/** The response of {@link Client.del}. */
export type DeleteResponse = Answer<DeleteRangeResponse>;
/** The response of {@link Client.txn}. */
export type TxnResponse = Answer<WireTxnResponse>;
/** The response of {@link Client.memberList}. */
export type MemberListResponse = Answer<WireMemberListResponse>;
/** The response of {@link Client.status}. */
export type StatusResponse = Answer<WireStatusResponse>;

/** The option that extends a request from one key to the range that starts at that key. */
export interface RangeEnd {
  /** The exclusive end of the range. A single zero byte means no upper bound. */
  readonly rangeEnd?: Bytes | undefined;
}

/** The options of {@link Client.get}: the fields of etcd's `RangeRequest`. */
export type GetRequestOptions = RangeEnd &
  Omit<Input<RangeRequest>, 'key' | 'rangeEnd' | 'sortOrder' | 'sortTarget'> & {
    /** The direction of sorting. Default: `NONE`, which is ascending. */
    readonly sortOrder?: 'NONE' | 'ASCEND' | 'DESCEND';
    /** The field to sort by. Default: `KEY`. */
    readonly sortTarget?: 'KEY' | 'VERSION' | 'CREATE' | 'MOD' | 'VALUE';
  };
/** The options of {@link Client.put}: the fields of etcd's `PutRequest`. */
export type PutRequestOptions = Omit<Input<PutRequest>, 'key' | 'value'>;
/** The options of {@link Client.del}: the fields of etcd's `DeleteRangeRequest`. */
export type DeleteRequestOptions = RangeEnd & Omit<Input<DeleteRangeRequest>, 'key' | 'rangeEnd'>;

/**
 * A transaction. It executes the operations in `success` if all comparisons are true, and those in
 * `failure` otherwise. Create comparisons with `compare`, and operations with functions such as
 * `opPut`.
 */
export type Txn = Input<TxnRequest>;
/** Which field of a stored key to compare, such as its value or its lease. */
export type CompareTarget = NonNullable<Compare['targetUnion']>['case'];

/** The options of {@link Client.watch}. */
export interface WatchRequestOptions extends RangeEnd {
  /** The first revision to receive. 0 means the next revision. */
  readonly startRevision?: number;
  /** If true, each event includes the previous value of its key, in the field `prevKv`. */
  readonly prevKv?: boolean;
  /** Omits puts. */
  readonly noPut?: boolean;
  /** Omits deletions. */
  readonly noDelete?: boolean;
  /**
   * If true, the watch reports its progress from time to time with a response that has no events.
   */
  readonly progressNotify?: boolean;
  /**
   * If true, the watch yields a response with `creation` whenever a member has created it.
   * @internal
   */
  readonly reportsCreation?: boolean;
  /** Ends the watch. */
  readonly signal?: AbortSignal;
}

/** A change of one key. */
export interface KeyValueEvent {
  /** The kind of the change. An expiry is a deletion. */
  readonly type: 'put' | 'delete';
  /** For deletions, only key and modRevision are set. */
  readonly kv: KeyValue;
  /**
   * The key and its value before the change. Undefined if the watch did not set the option
   * `prevKv`, if the key is new, or if the previous revision was compacted.
   */
  readonly prevKv: KeyValue | undefined;
}

/**
 * A batch of events. The events of one revision are never split across responses. A response
 * without events means that the watch has received everything up to `header.revision`.
 */
export interface WatchResponse {
  /** The header has the member's current revision, which can be ahead of the events. */
  readonly header: ResponseHeader;
  /** The events, ordered by revision. */
  readonly events: readonly KeyValueEvent[];
  /**
   * Set if the response only reports that the watch was created. It then says nothing about the
   * progress of the watch.
   * @internal
   */
  readonly creation?: 'first' | 'resumed';
}

/**
 * A watch that survives failures. If the member that serves it fails or loses its leader, the watch
 * resumes on another member, after the last revision that it received. No event is lost or
 * repeated.
 *
 * A watcher can be iterated only once. The iteration ends when close() is called or the signal is
 * aborted. The iteration throws a ClientError with the code CLIENT_COMPACTED (and the field
 * `compactRevision`) if the next revision was compacted, or with the code CLIENT_REJECTED if the
 * server rejects the watch.
 */
export interface Watcher extends AsyncIterable<WatchResponse> {
  /** Resolves with the current revision when the server has created the watch. */
  readonly created: Promise<number>;
  /**
   * Asks the server to report the progress of the watch with a response that has no events. The
   * server ignores the request while any watch of this client is catching up, or starts at a future
   * revision. etcd's gRPC proxy always ignores it.
   */
  requestProgress(): void;
  /** Ends the iteration at once, and discards unread responses. */
  close(): void;
}

/** A user and its password. */
export interface Login {
  /** The name of the user. */
  readonly username: string;
  /** The password. The client sends it to the cluster whenever it needs a new token, so use TLS. */
  readonly password: string;
}

/** A token that the server accepts, such as a JSON Web Token. */
export interface Token {
  /** Sent with each call. */
  readonly token: string;
}
