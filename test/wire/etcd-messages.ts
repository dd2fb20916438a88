import protobuf from 'protobufjs';
import type * as api from '../../src/rpc/generated/etcdserverpb.js';
import type * as mvcc from '../../src/rpc/generated/mvccpb.js';
import type * as election from '../../src/rpc/generated/v3electionpb.js';
import type * as lock from '../../src/rpc/generated/v3lockpb.js';
import type { MessageType } from './protobuf.js';

export const root = new protobuf.Root();
root.resolvePath = (_origin, target) =>
  `${target.startsWith('google/') ? 'node_modules/protobufjs' : 'proto'}/${target}`;
root.loadSync(['rpc.proto', 'v3lock.proto', 'v3election.proto'], { keepCase: true }).resolveAll();

/** A method of etcd's API: its path on the wire and what it carries. */
export interface Method {
  readonly path: string;
  readonly request: MessageType;
  readonly response: MessageType;
}

/** The methods of a service. Their names begin with a small letter. */
function service<Names extends string>(
  name: string,
): { readonly [Name in Uncapitalize<Names>]: Method } {
  const methods = root.lookupService(name).methodsArray.map((method): [string, Method] => [
    `${method.name.charAt(0).toLowerCase()}${method.name.slice(1)}`,
    {
      path: `/${name}/${method.name}`,
      request: method.resolvedRequestType as MessageType,
      response: method.resolvedResponseType as MessageType,
    },
  ]);
  return Object.fromEntries(methods) as { readonly [Name in Uncapitalize<Names>]: Method };
}

const kv = service<keyof typeof api.KVService>('etcdserverpb.KV');
const maintenance = service<keyof typeof api.MaintenanceService>('etcdserverpb.Maintenance');

export const methods = {
  ...kv,
  ...service<keyof typeof api.LeaseService>('etcdserverpb.Lease'),
  ...service<keyof typeof api.ClusterService>('etcdserverpb.Cluster'),
  ...maintenance,
  hashKv: maintenance.hashKV,
};

/** Locks and elections. Some of these calls wait for other calls. */
export const recipes = {
  ...service<keyof typeof lock.LockService>('v3lockpb.Lock'),
  ...service<keyof typeof election.ElectionService>('v3electionpb.Election'),
};

const users = service<keyof typeof api.AuthService>('etcdserverpb.Auth');

/** The methods that administer users and roles. */
export const auth = {
  ...users,
  enable: users.authEnable,
  disable: users.authDisable,
  status: users.authStatus,
};

const typesIn = (name: string): [string, MessageType][] =>
  (root.lookup(name) as protobuf.Namespace).nestedArray.flatMap((one) =>
    one instanceof protobuf.Type ? [[one.name, one]] : [],
  );

/** All messages, by name. */
export const messages = Object.fromEntries([
  ...typesIn('etcdserverpb'),
  ...typesIn('mvccpb'),
]) as Readonly<Record<keyof typeof api | keyof typeof mvcc, MessageType>>;
