// Stands in for the network plugin, the DNS server and kube-proxy. It changes addresses and mounts,
// so it runs only in the namespaces that main.ts creates.
import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { run } from '../../clients/programs.js';
import type { ApiServer } from '../../kubernetes/api-server.js';
import { type EndpointSlice, type Service, watchObjects } from './objects.js';

const GATEWAY = '10.244.0.1';
/** The range that `ApiServer` gives to services. */
const SERVICE_RANGE = '10.0.0.0/24';
export const API_ADDRESS = '10.0.0.1';
const DOMAIN = 'svc.cluster.local';

/** For this long, DNS repeats an answer that may be out of date, as CoreDNS does. */
const DNS_CACHE_MS = 5000;
const DNS_HEADER_BYTES = 12;
const TYPE_A = 1;
const FLAGS_ANSWER = 0x8580;
const NO_SUCH_NAME = 3;
/** The name of the question, type A, class IN, a TTL of 5 s, and the length of an address. */
const RECORD_START = [0xc0, DNS_HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 5, 0, 4];

const ip = (command: string) => run('ip', command.split(' '));

/** The network of one pod. */
export interface PodNetwork {
  readonly address: string;
  /** The file of its network namespace. */
  readonly namespace: string;
  remove(): Promise<unknown>;
}

export class Network {
  readonly #services = new Map<string, Service>();
  readonly #slices = new Map<string, EndpointSlice>();
  readonly #dnsCache = new Map<string, readonly string[]>();
  #pods = 0;

  static async create(folder: string): Promise<Network> {
    const resolver = join(folder, 'resolv.conf');
    writeFileSync(resolver, `nameserver ${GATEWAY}\nsearch cluster.local\noptions ndots:5\n`);
    await run('mount', ['--bind', resolver, '/etc/resolv.conf']);
    await run('mount', ['--mkdir', '--types', 'tmpfs', 'tmpfs', '/run/netns']);
    await ip('link set lo up');
    await ip(`route add local ${SERVICE_RANGE} dev lo`);
    // Without an address of its own, a bridge takes that of a pod, and changes it with the pods.
    await ip('link add pods address 02:00:00:00:00:01 up type bridge');
    await ip(`address add ${GATEWAY}/16 dev pods`);
    return new Network();
  }

  /** Serves the names and addresses of services, with the endpoints that the controller finds. */
  async serve(api: ApiServer): Promise<void> {
    await watchObjects<Service>(api, '/api/v1/services', (service, isDeleted) => {
      const { name, namespace } = service.metadata;
      const host = `${name}.${namespace}.${DOMAIN}`;
      if (isDeleted || this.#services.has(host)) return;
      this.#services.set(host, service);
      const { clusterIP, ports } = service.spec;
      if (clusterIP === API_ADDRESS) {
        forward(clusterIP, 443, () => '127.0.0.1', api.port);
      } else if (clusterIP !== 'None') {
        for (const { port, targetPort } of ports) {
          forward(clusterIP, port, () => this.#anyReadyPod(service), targetPort);
        }
      }
    });
    const slices = '/apis/discovery.k8s.io/v1/endpointslices';
    await watchObjects<EndpointSlice>(api, slices, (slice, isDeleted) => {
      if (isDeleted) this.#slices.delete(slice.metadata.uid);
      else this.#slices.set(slice.metadata.uid, slice);
    });
    const dns = createSocket('udp4', (query, { address, port }) =>
      dns.send(this.#answer(query), port, address),
    );
    dns.bind(53, GATEWAY);
  }

  /** No two pods get the same address, not even one after the other. */
  async addPod(): Promise<PodNetwork> {
    const number = this.#pods++;
    const name = `pod${number}`;
    const address = `10.244.${1 + Math.floor(number / 250)}.${1 + (number % 250)}`;
    await ip(`netns add ${name}`);
    await ip(`link add ${name} master pods up type veth peer name eth0 netns ${name}`);
    await ip(`-netns ${name} address add ${address}/16 dev eth0`);
    await ip(`-netns ${name} link set eth0 up`);
    await ip(`-netns ${name} link set lo up`);
    await ip(`-netns ${name} route add ${SERVICE_RANGE} via ${GATEWAY}`);
    return { address, namespace: `/run/netns/${name}`, remove: () => ip(`link delete ${name}`) };
  }

  #readyEndpoints({ metadata: service }: Service) {
    return [...this.#slices.values()]
      .filter(({ metadata }) => metadata.namespace === service.namespace)
      .filter(({ metadata }) => metadata.labels?.['kubernetes.io/service-name'] === service.name)
      .flatMap(({ endpoints }) => endpoints ?? [])
      .filter(({ conditions }) => conditions.ready);
  }

  #anyReadyPod(service: Service): string | undefined {
    const endpoints = this.#readyEndpoints(service);
    return endpoints[randomInt(endpoints.length || 1)]?.addresses[0];
  }

  #resolve(name: string): string[] {
    return [...this.#services].flatMap(([host, service]) => {
      const { clusterIP } = service.spec;
      if (clusterIP !== 'None') return name === host ? [clusterIP] : [];
      return this.#readyEndpoints(service)
        .filter(({ hostname }) => name === host || name === `${hostname}.${host}`)
        .map(({ addresses }) => addresses[0]);
    });
  }

  #resolveWithCache(name: string): readonly string[] {
    let addresses = this.#dnsCache.get(name);
    if (addresses === undefined) {
      addresses = this.#resolve(name);
      this.#dnsCache.set(name, addresses);
      setTimeout(() => this.#dnsCache.delete(name), DNS_CACHE_MS);
    }
    return addresses;
  }

  /** RFC 1035, 4.1. */
  #answer(query: Buffer): Buffer {
    const labels: string[] = [];
    let at = DNS_HEADER_BYTES;
    for (let length; (length = query.readUInt8(at++)) > 0; at += length) {
      labels.push(query.toString('ascii', at, at + length));
    }
    const addresses = this.#resolveWithCache(labels.join('.'));
    const answers = query.readUInt16BE(at) === TYPE_A ? addresses : [];
    const header = Buffer.alloc(DNS_HEADER_BYTES);
    header.writeUInt16BE(query.readUInt16BE(0), 0);
    header.writeUInt16BE(FLAGS_ANSWER | (addresses.length === 0 ? NO_SUCH_NAME : 0), 2);
    header.writeUInt16BE(1, 4);
    header.writeUInt16BE(answers.length, 6);
    const question = query.subarray(DNS_HEADER_BYTES, at + 4);
    const records = answers.map((address) =>
      Buffer.from([...RECORD_START, ...address.split('.').map(Number)]),
    );
    return Buffer.concat([header, question, ...records]);
  }
}

/** Passes each connection on to the address that `choose` returns. */
function forward(
  address: string,
  port: number,
  choose: () => string | undefined,
  targetPort: number,
): void {
  createServer({ noDelay: true }, (client) => {
    const host = choose();
    if (host === undefined) {
      client.destroy();
      return;
    }
    const target = connect({ host, port: targetPort, noDelay: true });
    client.on('error', () => target.destroy());
    target.on('error', () => client.destroy());
    client.pipe(target).pipe(client);
  }).listen(port, address);
}
