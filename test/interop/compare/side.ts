import { Client, credentials } from '@grpc/grpc-js';
import { KVService, MaintenanceService } from '../../../src/rpc/generated/etcdserverpb.js';
import type { Input } from '../../../src/rpc/message.js';
import type { Method } from '../../../src/rpc/service.js';
import type { Cluster } from '../../system/cluster/harness.js';
import { type Call, GatewayCall, GrpcCall, type Json } from './calls.js';

/** How a call reaches the cluster. */
export interface Route {
  /** The index of the member. */
  readonly member?: number;
  /** The version in the path of the JSON gateway. Default: gRPC. */
  readonly gateway?: 'v3' | 'v3beta' | undefined;
  /** The user whose last token is sent. */
  readonly user?: string;
}

/**
 * Fields that depend on the machine, the time or the format of files. Only their presence is
 * compared.
 */
const LOCAL = /^(cluster_id|raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|hash|token)$/;
/** Fields that one side may lack. */
const IGNORED = /^(storageVersion|raftkvVersion|dbSizeInUse)$/;
/** Lists in an unspecified order, or in the order of member IDs. */
const UNORDERED = /^(leases|keys|members|alarms|errors)$/;

/**
 * One of the two clusters. It records what its client observes, in a form that the other side must
 * agree with.
 */
export class Side {
  /** The route of the current step. */
  route: Route = {};
  /** The highest revision in a response. */
  revision = 1;
  /**
   * All members that the cluster has had, in their order. IDs differ between the sides, so records
   * contain the index.
   */
  readonly memberIds: bigint[] = [];
  /** By user. */
  readonly tokens = new Map<string, string>();
  /** Method and status of each recorded call. */
  readonly outcomes: string[] = [];
  readonly #records: unknown[] = [];
  readonly #clients = new Map<string, Client>();

  constructor(readonly cluster: Cluster) {}

  async identifyMembers(): Promise<void> {
    for (const member of this.cluster.members.keys()) {
      const status = await this.probe(MaintenanceService.Status, {}, { member });
      this.memberIds.push(status?.header?.memberId ?? 0n);
    }
  }

  open<Request, Response>(
    method: Method<Request, Response>,
    { member = 0, gateway, user = '' }: Route,
  ): Call<Request, Response> {
    const address = this.cluster.endpoints[member]!;
    const token = this.tokens.get(user);
    const path = gateway === 'v3' ? method.http[0] : method.http.at(-1)?.replace('v3', 'v3beta');
    if (gateway && path) return new GatewayCall(method, `http://${address}${path}`, token);
    const client =
      this.#clients.get(address) ??
      new Client(address, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
    this.#clients.set(address, client);
    return new GrpcCall(method, client, token);
  }

  /** Starts a call with one request. */
  start<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Input<Request>>,
    route = this.route,
  ) {
    const call = this.open(method, route);
    call.send(request);
    call.requests.end();
    return call;
  }

  /** Makes a call and records its result. Returns undefined if it fails. */
  async call<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Input<Request>>,
  ) {
    return this.recordCall(await this.start(method, request).wait());
  }

  /** Like call(), but the result is not compared. */
  async probe<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Input<Request>>,
    route: Route = {},
  ) {
    return (
      await this.start(method, request, { ...this.route, gateway: undefined, ...route }).wait()
    ).response;
  }

  /**
   * Waits until the member of this step has applied all earlier writes. Otherwise serializable
   * reads would depend on timing.
   */
  async catchUp(): Promise<void> {
    if (this.cluster.members.length > 1) {
      await this.probe(KVService.Range, { key: 'a' }, { user: '' });
    }
  }

  /** @param content the part of the messages that is compared. @returns the first response */
  recordCall<Request, Response>(
    call: Call<Request, Response>,
    content: unknown = [...call.received],
  ): Response | undefined {
    const { method, status, http, received } = call;
    this.#records.push([method.name, http, status, content]);
    this.outcomes.push(`${method.name} ${http ? `HTTP ${parseInt(http)}` : (status?.code ?? 0)}`);
    const header = received[0]?.['header'] as Json | undefined;
    this.revision = Math.max(this.revision, Number(header?.['revision'] ?? 0));
    return call.response;
  }

  /** The records since the last call. */
  takeRecords(): string[] {
    return this.#records.splice(0).map((record) => this.#textOf(record));
  }

  #textOf(value: unknown, name = ''): string {
    if (LOCAL.test(name)) return '*';
    if (Array.isArray(value)) {
      const texts = value
        .filter((element) => element !== undefined)
        .map((element) => this.#textOf(element));
      return `[${(UNORDERED.test(name) ? texts.sort() : texts).join(', ')}]`;
    }
    if (typeof value === 'object' && value !== null) {
      const fields = Object.entries(value).filter(([field]) => !IGNORED.test(field));
      const texts = fields.map(
        ([field, fieldValue]) =>
          `${field}: ${isLocalIn(value as Json, field) ? '*' : this.#textOf(fieldValue, field)}`,
      );
      return `{${texts.sort().join(', ')}}`;
    }
    let text = JSON.stringify(value ?? null);
    for (const [index, id] of this.memberIds.entries()) {
      text = text.replaceAll(String(id), `member ${index}`);
    }
    // Go's protobuf package varies the spaces in the texts of alarms.
    return text.replaceAll(/127\.0\.0\.1:\d+/g, 'host').replaceAll(/ +(?=alarm:)/g, ' ');
  }

  async destroy(): Promise<void> {
    for (const client of this.#clients.values()) client.close();
    await this.cluster.destroy();
  }
}

/** Like LOCAL, for names that other messages also use. */
function isLocalIn(message: Json, field: string): boolean {
  if (field === 'TTL') return 'grantedTTL' in message;
  return 'dbSize' in message && (field === 'leader' || field === 'version');
}
