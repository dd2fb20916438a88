/** The exports of `raftkv/client`. Loads no native module and no server code. */
export * from './client/index.js';
export { connect, type ConnectOptions } from './coordination/connect.js';
export { createCoordinator, type CreateCoordinatorOptions } from './coordination/coordinator.js';
export * from './coordination/index.js';
