/**
 * A coordinator for a cluster that runs elsewhere. Start with {@link connect}. Loads no native
 * module and no server code. The requests of the etcd API are in `raftkv/etcd`.
 *
 * @module raftkv/client
 */
export { ClientError, type ClientErrorCode } from './client/errors.js';
export type { ClientErrorReason } from './client/reasons.js';
export type { TlsOptions } from './client/tls-options.js';
export type { Login } from './client/types.js';
export { connect, type ConnectOptions } from './coordination/connect.js';
export * from './coordination/index.js';
export type { Clock } from './lib/clock.js';
export { RaftkvError } from './lib/errors.js';
