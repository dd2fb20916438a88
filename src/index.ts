/**
 * Runs a cluster member inside each process of an application, so that these processes can
 * coordinate with each other. Start with {@link startNode}. The types of a coordinator's options
 * and results are in `raftkv/client`.
 *
 * @module raftkv
 */
export { startNode } from './embed/embedded-node.js';
export type { ClusterOptions, NodeOptions } from './embed/node-options.js';
export type { AsUser, EmbeddedNode, NodeEvents } from './embed/embedded-node.js';
export type { ServerOptions } from './embed/generated/server-options.js';
export type { NodeStatus } from './embed/status.js';
export { NodeError, type NodeErrorCode } from './embed/errors.js';
export { ConfigError } from './config/errors.js';
export { RaftkvError } from './lib/errors.js';
export { ClientError } from './client/errors.js';
export { bytes, CoordinationError, json, text, UnrecoverableError } from './coordination/index.js';
export type {
  AssignedItem,
  Assignment,
  Candidate,
  Coordinator,
  Entry,
  Job,
  JobRun,
  LeaderTerm,
  Lease,
  LiveMap,
  Lock,
  Namespace,
} from './coordination/index.js';
