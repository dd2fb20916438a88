/** What `raftkv` and `raftkv/client` both export: the types of a coordinator, and its error. */
export type { Coordinator } from './coordinator.js';
export { CoordinationError, type CoordinationErrorCode } from './errors.js';
export type { PutOptions } from './kv.js';
export type { Lease } from './lease.js';
export type { Barrier } from './recipes/barrier.js';
export type { LeaderTerm } from './recipes/election.js';
export type { Lock, ReadWriteLock, Semaphore } from './recipes/lock.js';
export type { LiveMap } from './recipes/mirror.js';
export type { Queue } from './recipes/queue.js';
export type { Registration } from './recipes/registration.js';
export type { TxnBuilder, TxnOperation } from './txn.js';
export type * from './types.js';
