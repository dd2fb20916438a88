import protobuf from 'protobufjs';
import type * as api from '../../../src/rpc/generated/etcdserverpb.js';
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
function service<Service>(name: string) {
  const methods = root.lookupService(name).methodsArray.map((method) => [
    method.name.replace(/^./, (first) => first.toLowerCase()),
    {
      path: `/${name}/${method.name}`,
      request: method.resolvedRequestType,
      response: method.resolvedResponseType,
    },
  ]);
  return Object.fromEntries(methods) as Record<Uncapitalize<keyof Service & string>, Method>;
}

const maintenance = service<typeof api.MaintenanceService>('etcdserverpb.Maintenance');

export const methods = {
  ...service<typeof api.KVService>('etcdserverpb.KV'),
  ...service<typeof api.WatchService>('etcdserverpb.Watch'),
  ...service<typeof api.LeaseService>('etcdserverpb.Lease'),
  ...service<typeof api.ClusterService>('etcdserverpb.Cluster'),
  ...maintenance,
  hashKv: maintenance.hashKV,
};

const users = service<typeof api.AuthService>('etcdserverpb.Auth');

/** The methods that administer users and roles. */
export const auth = { ...users, enable: users.authEnable };
