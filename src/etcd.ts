/**
 * The requests and messages of the etcd API, for operations that a coordinator does not offer.
 * Start with {@link RemoteClient}. Importing this module loads no native module and no server code.
 *
 * Declarations that are marked as experimental can change in a minor release. Use the clients and
 * methods that raftkv creates: {@link Client} and {@link Method} are not meant to be implemented.
 *
 * @module raftkv/etcd
 */
export type { Client } from './client/client.js';
export type { ClusterClient, ClusterClientOptions } from './client/cluster-client.js';
export { ClientError, type ClientErrorCode } from './client/errors.js';
export { compare, keyOf, opDelete, opGet, opPut, opTxn, type Relation } from './client/messages.js';
export { pagesOf, prefixEnd, type RangeReader } from './client/ranges.js';
export type { ClientErrorReason } from './client/reasons.js';
export { RemoteClient, type RemoteClientOptions } from './client/remote-client.js';
export type { TlsOptions } from './client/tls-options.js';
export type * from './client/types.js';
export type { CreateCoordinatorOptions } from './coordination/context.js';
export { type Coordinator, createCoordinator } from './coordination/coordinator.js';
export { CoordinationError } from './coordination/errors.js';
export {
  AuthService,
  ClusterService,
  KVService,
  LeaseService,
  MaintenanceService,
} from './rpc/generated/etcdserverpb.js';
export { ElectionService } from './rpc/generated/v3electionpb.js';
export { LockService } from './rpc/generated/v3lockpb.js';
/**
 * The messages of etcd's services. For a request type `T`, `Input<T>` is the same type with all
 * fields optional.
 */
export type * as etcdserverpb from './rpc/generated/etcdserverpb.js';
/** The messages for keys and their changes. */
export type * as mvccpb from './rpc/generated/mvccpb.js';
/** The messages for users and roles. */
export type * as authpb from './rpc/generated/authpb.js';
/** The messages of the Election service. */
export type * as v3electionpb from './rpc/generated/v3electionpb.js';
/** The messages of the Lock service. */
export type * as v3lockpb from './rpc/generated/v3lockpb.js';
export type { Input, Oneof } from './rpc/message.js';
export type { Method } from './rpc/service.js';
export type { Random } from './lib/random.js';
export { RaftkvError } from './lib/errors.js';
export type { Clock } from './lib/clock.js';
