// Stands in for the DNS server and kube-proxy.
import { randomInt } from 'node:crypto';
import { API_ADDRESS, API_PORT, SERVICE_RANGE } from '../../../interop/kubernetes/api-server.js';
import { shell } from '../../../support/programs.js';
import { Relay } from '../../../support/relay.js';
import { api, sandbox } from './cluster.js';
import type { EndpointSlice, Service } from './objects.js';

/** For this long, DNS repeats an answer that may be out of date, as CoreDNS does. */
const DNS_CACHE_MS = 30_000;
/** For this long, a service still sends new connections to a pod that has begun to terminate. */
const PROXY_LAG_MS = 2000;

/** All by UID. */
const services = new Map<string, Service>();
const slices = new Map<string, EndpointSlice>();
/** The addresses to which each service sends new connections. */
const routes = new Map<string, string[]>();

/** Serves the names and addresses of services, with the endpoints that the controller finds. */
export async function serveServices(): Promise<void> {
  sandbox.reset('search cluster.local\noptions ndots:5');
  sandbox.dns.cacheMs = DNS_CACHE_MS;
  await shell(`ip route add local ${SERVICE_RANGE} dev lo`);
  forward(API_ADDRESS, 443, () => ['127.0.0.1'], API_PORT);
  await api.watch<Service>('/api/v1/services', (service) => {
    const { metadata, spec } = service;
    if (services.has(metadata.uid)) return;
    services.set(metadata.uid, service);
    publish();
    if (['None', API_ADDRESS].includes(spec.clusterIP)) return;
    for (const { port, targetPort } of spec.ports) {
      forward(spec.clusterIP, port, () => routes.get(metadata.uid) ?? [], targetPort);
    }
  });
  await api.watch<EndpointSlice>('/apis/discovery.k8s.io/v1/endpointslices', (slice, isDeleted) => {
    if (isDeleted) slices.delete(slice.metadata.uid);
    else slices.set(slice.metadata.uid, slice);
    publish();
  });
}

function readyEndpoints(service: Service) {
  return [...slices.values()]
    .filter(({ metadata }) => metadata.ownerReferences?.[0]?.uid === service.metadata.uid)
    .flatMap(({ endpoints }) => endpoints ?? [])
    .filter(({ conditions }) => conditions.ready);
}

const readyAddresses = (service: Service) =>
  readyEndpoints(service).flatMap((endpoint) => endpoint.addresses);

function publish(): void {
  const { records } = sandbox.dns;
  records.clear();
  for (const service of services.values()) {
    const { metadata, spec } = service;
    const name = `${metadata.name}.${metadata.namespace}.svc.cluster.local`;
    if (spec.clusterIP !== 'None') {
      records.set(name, [spec.clusterIP]);
      const addresses = readyAddresses(service);
      setTimeout(() => routes.set(metadata.uid, addresses), PROXY_LAG_MS);
      continue;
    }
    for (const { hostname, addresses } of readyEndpoints(service)) {
      records.set(name, readyAddresses(service)).set(`${hostname}.${name}`, addresses);
    }
  }
}

/** Passes each connection on to one of the addresses that `targets` returns. */
function forward(address: string, port: number, targets: () => string[], targetPort: number): void {
  const choose = () => {
    const hosts = targets();
    return hosts.length === 0 ? undefined : `${hosts[randomInt(hosts.length)]}:${targetPort}`;
  };
  void new Relay(choose, port, address).open();
}
