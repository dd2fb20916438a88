/**
 * Clients for a cluster that runs elsewhere: begin with {@link connect}. Loads no native module and
 * no server code.
 *
 * @module raftkv/client
 */
export * from './client/index.js';
export { connect, type ConnectOptions } from './coordination/connect.js';
export { createCoordinator, type CreateCoordinatorOptions } from './coordination/coordinator.js';
export * from './coordination/index.js';
