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
  noSpace: 'etcdserver: mvcc: database space exceeded',
  noRootRole: 'etcdserver: root user does not have root role',
} as const;

/**
 * The error text for a write that was not executed because `raftkv snapshot restore` is in
 * progress.
 */
export const RESTORING = 'raftkv: a backup is being restored, try again later';
