/** The gRPC status codes, as defined in doc/statuscodes.md of the grpc/grpc repository. */
export const Status = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

export type Status = (typeof Status)[keyof typeof Status];

/** The name of each status code, for example `PERMISSION_DENIED` for 7. */
export const STATUS_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(Status).map(([name, code]) => [code, name]),
);

/**
 * Clients recognise these etcd errors by their text, so members must send exactly these texts. The
 * texts of all other errors are in `src/api/errors.ts`.
 */
export const EtcdError = {
  noLeader: 'etcdserver: no leader',
  leaderChanged: 'etcdserver: leader changed',
  timeout: 'etcdserver: request timed out',
  stopped: 'etcdserver: server stopped',
  notForLearners: 'etcdserver: rpc not supported for learner',
  unhealthyCluster: 'etcdserver: unhealthy cluster',
  tooManyRequests: 'etcdserver: too many requests',
  notEnoughStarted: 'etcdserver: re-configuration failed due to not enough started members',
  learnerNotReady: 'etcdserver: can only promote a learner member which is in sync with leader',
  memberNotFound: 'etcdserver: member not found',
  peerUrlsExist: 'etcdserver: Peer URLs already exists',
  emptyKey: 'etcdserver: key is not provided',
  emptyWatchRange: 'mvcc: watcher range is empty',
  compacted: 'etcdserver: mvcc: required revision has been compacted',
  futureRevision: 'etcdserver: mvcc: required revision is a future revision',
  leaseNotFound: 'etcdserver: requested lease not found',
  leaseExists: 'etcdserver: lease already exists',
  authNotEnabled: 'etcdserver: authentication is not enabled',
  invalidAuthToken: 'etcdserver: invalid auth token',
  oldAuthRevision: 'etcdserver: revision of auth store is old',
  userEmpty: 'etcdserver: user name is empty',
  permissionDenied: 'etcdserver: permission denied',
  roleExists: 'etcdserver: role name already exists',
  keyNotFound: 'etcdserver: key not found',
  tooManyOperations: 'etcdserver: too many operations in txn request',
  requestTooLarge: 'etcdserver: request is too large',
  duplicateKey: 'etcdserver: duplicate key given in txn request',
  leaseTtlTooLarge: 'etcdserver: too large lease TTL',
  userExists: 'etcdserver: user name already exists',
  userNotFound: 'etcdserver: user name not found',
  roleNotFound: 'etcdserver: role name not found',
  authFailed: 'etcdserver: authentication failed, invalid user ID or password',
  noPasswordUser: 'auth: authentication failed, password was given for no password user',
  noSpace: 'etcdserver: mvcc: database space exceeded',
  noRootRole: 'etcdserver: root user does not have root role',
  noRootUser: 'etcdserver: root user does not exist',
  notCapable: 'etcdserver: not capable',
} as const;

/** The trailer that carries `CallStatus.detail`. */
export const DETAIL_TRAILER = 'raftkv-detail';

/**
 * The texts of raftkv by which one process tells another how to react. gRPC has too few status
 * codes for this. The receiver may run an earlier release, so these texts must never change.
 */
export const ProtocolText = {
  /** The text of Go's gRPC library. */
  replyTooLarge: 'grpc: trying to send message larger than max',
  /** The response to a write has exceeded a limit. */
  replyDiscarded:
    'raftkv: the request was executed, but its response is larger than the ' +
    '--max-response-bytes of this member; read the keys to learn the outcome',
  /** A write was not executed, because `raftkv snapshot restore` is in progress. */
  restoring: 'raftkv: a backup is being restored, try again later',
  /** A step of a restore was refused. A colon and the reason may follow. */
  restoreFailed: 'raftkv: the restore has failed',
  /** The answer of `/readyz` from a process that is not a member yet. The reason follows. */
  waiting: 'waiting to join a cluster: ',
  /** The detail of `noSpace`. etcd can apply a write and then answer with that error. */
  notApplied: 'the request was not applied',
  /** The answer to DescribeCluster from a process without data. */
  noClusterYet: 'this member does not know its cluster yet',
  /** The answer of a process without data to a member that opens a connection. */
  notMemberYet: 'the called replica is not a member yet',
  /** A member refuses a peer, which then checks whether a repair has replaced its cluster. */
  replaced: 'the cluster was repaired without the member that calls',
  /** A member refuses a peer, which then checks whether it is still a member. */
  forgotten: 'the leader has lost the entry that added the member that calls',
} as const;
