import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  MemberListResponse as WireMemberListResponse,
  PutRequest,
  PutResponse as WirePutResponse,
  RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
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

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** Timeout of the whole call. It includes connecting and repeated attempts. */
  readonly timeoutMs?: number | undefined;
  /**
   * Repeats the call until its timeout while no endpoint can be connected. Default: it fails at
   * once.
   */
  readonly waitForReady?: boolean;
  /** The request can be applied more than once. Default: only requests that change nothing. */
  readonly isIdempotent?: boolean;
  /**
   * A member without a leader rejects the call. Default: true, except for methods that describe one
   * member.
   */
  readonly requireLeader?: boolean;
}

/** A response of the server. Its header is never missing. */
export type Answer<Response> = {
  readonly [Name in keyof Response]: Name extends 'header' ? ResponseHeader : Response[Name];
};

export type GetResponse = Answer<RangeResponse>;
export type PutResponse = Answer<WirePutResponse>;
export type DeleteResponse = Answer<DeleteRangeResponse>;
export type TxnResponse = Answer<WireTxnResponse>;
export type MemberListResponse = Answer<WireMemberListResponse>;
export type StatusResponse = Answer<WireStatusResponse>;

/**
 * A range: the keys from `key` to `rangeEnd`, which is exclusive. A single zero byte: no upper
 * bound.
 */
interface RangeEnd {
  readonly rangeEnd?: Bytes | undefined;
}

export type GetRequestOptions = RangeEnd &
  Omit<Input<RangeRequest>, 'key' | 'rangeEnd' | 'sortOrder' | 'sortTarget'> & {
    readonly sortOrder?: keyof typeof RangeRequest_SortOrder;
    readonly sortTarget?: keyof typeof RangeRequest_SortTarget;
  };
export type PutRequestOptions = Omit<Input<PutRequest>, 'key' | 'value'>;
export type DeleteRequestOptions = RangeEnd & Omit<Input<DeleteRangeRequest>, 'key' | 'rangeEnd'>;

/**
 * Executes `success` if all comparisons are true, otherwise `failure`. Create the parts with
 * `compare`, `opPut` and others.
 */
export type Txn = Input<TxnRequest>;
/** The field of a key that a comparison uses. */
export type CompareTarget = NonNullable<Compare['targetUnion']>['case'];

export interface WatchRequestOptions extends RangeEnd {
  /** The first revision to receive. 0: the next one. */
  readonly startRevision?: number;
  readonly prevKv?: boolean;
  readonly noPut?: boolean;
  readonly noDelete?: boolean;
  /** Returns a response without events from time to time, which reports the progress. */
  readonly progressNotify?: boolean;
  /** Ends the watch. */
  readonly signal?: AbortSignal;
}

export interface KeyValueEvent {
  readonly type: 'put' | 'delete';
  /** For deletions, only key and modRevision are set. */
  readonly kv: KeyValue;
  /**
   * Undefined without the option `prevKv`, for new keys, and if the previous revision was
   * compacted.
   */
  readonly prevKv: KeyValue | undefined;
}

/**
 * The events of complete revisions. Without events: the watch has received everything up to
 * `header.revision`.
 */
export interface WatchResponse {
  readonly header: ResponseHeader;
  readonly events: readonly KeyValueEvent[];
}

/**
 * A watch that resumes at another member, after the last received revision, when its member fails
 * or loses its leader. No event is lost or repeated. Iterate it only once. The iteration ends after
 * close() or the signal. It throws ClientError CLIENT_COMPACTED (with `compactRevision`) if the
 * next revision was compacted, and CLIENT_REJECTED if the server rejects the watch.
 */
export interface Watcher extends AsyncIterable<WatchResponse> {
  /** Resolves with the current revision when the server has created the watch. */
  readonly created: Promise<number>;
  /**
   * Requests a response without events. A server ignores this while the watch receives older
   * events.
   */
  requestProgress(): void;
  close(): void;
}

/** A user and its password. */
export interface Login {
  readonly username: string;
  readonly password: string;
}

/** A token that the server accepts, such as a JSON Web Token. */
export interface Token {
  readonly token: string;
}
