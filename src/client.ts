/**
 * Provides the coordination API for a cluster that runs in other processes. Start with
 * {@link connect}. This module loads no native module and no server code. To send requests of the
 * etcd API directly, use `raftkv/etcd`.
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
