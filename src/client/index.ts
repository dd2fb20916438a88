/** The public part of the client for the etcd API. `raftkv/client` exports it. */
export { ClientError, type ClientErrorCode } from './errors.js';
export { compare, keyOf, opDelete, opGet, opPut, opTxn } from './messages.js';
export { pagesOf, prefixEnd } from './ranges.js';
export type { ClientErrorReason } from './reasons.js';
export { RemoteClient, type RemoteClientOptions } from './remote-client.js';
export type { TlsOptions } from './tls-options.js';
export type { CallOptions, Login, Token, Watcher } from './types.js';
export {
  AuthService,
  ClusterService,
  KVService,
  LeaseService,
  MaintenanceService,
} from '../rpc/generated/etcdserverpb.js';
export { ElectionService } from '../rpc/generated/v3electionpb.js';
export { LockService } from '../rpc/generated/v3lockpb.js';
export { RaftkvError } from '../lib/errors.js';
export type { Clock } from '../lib/clock.js';
