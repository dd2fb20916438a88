import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePort } from '../cluster/ports.js';
import { daemons, options, raftkv } from './daemon.js';

const { folder, start } = daemons();

test(
  '--discovery-srv: members and clients find the cluster with DNS, and restarts do not need it',
  options,
  async (t) => {
    const dns = await DnsServer.start();
    t.after(() => dns.stop());
    const ports = [await freePort(), await freePort()];
    const clients = [await freePort(), await freePort()];
    dns.records.set('_etcd-server-blue._tcp.example.test', ports);
    dns.records.set('_etcd-client-blue._tcp.example.test', clients);
    const argsOf = (place: 0 | 1) => [
      'server',
      `--name=n${place}`,
      `--data-dir=${join(folder, `n${place}`)}`,
      '--discovery-srv=example.test',
      '--discovery-srv-name=blue',
      // DNS uses another name for the same address.
      `--listen-peer-urls=http://127.0.0.1:${ports[place]}`,
      `--initial-advertise-peer-urls=http://localhost:${ports[place]}`,
      `--listen-client-urls=http://127.0.0.1:${clients[place]}`,
    ];
    const members = ([0, 1] as const).map((place) => start(argsOf(place), dns.environment));
    for (const member of members) await member.said(/ready to serve client requests/);
    const discovery = ['--discovery-srv=example.test', '--discovery-srv-name=blue'];
    const client = (args: readonly string[]) =>
      raftkv([...discovery, ...args], { environment: dns.environment });
    assert.equal((await client(['put', 'k', 'v'])).stdout, 'OK\n');
    const { stdout } = await client(['member', 'list']);
    assert.match(
      stdout,
      /, started, n0, http:\/\/localhost:\d+, .*\n.*, started, n1, |, started, n1, .*\n.*, started, n0, /,
    );
    const ignored = await client([
      '--insecure-discovery=false',
      '--endpoints=127.0.0.1:1',
      'get',
      'k',
    ]);
    assert.match(ignored.stderr, /ignoring discovered insecure endpoint "http:\/\/localhost:\d+"/);
    assert.match(ignored.stderr, /127\.0\.0\.1:1/);

    // A member with data does not need DNS.
    members[0]?.signal('SIGTERM');
    assert.equal(await members[0]?.ended, 0);
    dns.records.clear();
    const again = start(argsOf(0), dns.environment);
    await again.said(/ready to serve client requests/);
    assert.equal(
      (await raftkv([`--endpoints=127.0.0.1:${clients[0]}`, 'get', 'k', '--print-value-only']))
        .stdout,
      'v\n',
    );

    const none = start([...argsOf(1), `--data-dir=${join(folder, 'none')}`], dns.environment);
    assert.equal(await none.ended, 1);
    assert.match(
      none.stderr,
      /^raftkv: error querying DNS SRV records: .* \(CONFIG_DISCOVERY_FAILED\)$/m,
    );
    assert.match((await client(['get', 'k'])).stderr, /^Error: dns lookup errors: /);
  },
);

const SRV = 33;
const NO_SUCH_NAME = 3;
const HEADER_BYTES = 12;

/** A DNS server that answers only SRV queries. It returns ports of `localhost`. */
class DnsServer {
  readonly records = new Map<string, readonly number[]>();
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('message', (query, { port, address }) =>
      socket.send(this.#answer(query), port, address),
    );
  }

  static async start(): Promise<DnsServer> {
    const socket = createSocket('udp4');
    socket.bind(0, '127.0.0.1');
    await once(socket, 'listening');
    return new DnsServer(socket);
  }

  /** Environment variables that make a Node process use this server. */
  get environment(): Readonly<Record<string, string>> {
    const { port } = this.#socket.address();
    const servers = JSON.stringify([`127.0.0.1:${port}`]);
    const script = `import dns from 'node:dns';dns.setServers(${servers});dns.promises.setServers(${servers})`;
    return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` };
  }

  stop(): void {
    this.#socket.close();
  }

  #answer(query: Buffer): Buffer {
    const { name, end } = nameAt(query, HEADER_BYTES);
    const ports = query.readUInt16BE(end) === SRV ? this.records.get(name) : undefined;
    const header = Buffer.from(query.subarray(0, HEADER_BYTES));
    header.writeUInt16BE(0x8180 | (ports === undefined ? NO_SUCH_NAME : 0), 2);
    header.writeUInt16BE(ports?.length ?? 0, 6);
    header.fill(0, 8);
    return Buffer.concat([
      header,
      query.subarray(HEADER_BYTES, end + 4),
      ...(ports ?? []).map(record),
    ]);
  }
}

/** An SRV record: the name of the query, priority, weight, port and `localhost`. */
function record(port: number): Buffer {
  const target = Buffer.from('\x09localhost\0', 'latin1');
  const fixed = Buffer.from('c00c00210001000000000000000000010000', 'hex');
  fixed.writeUInt16BE(6 + target.length, 10);
  fixed.writeUInt16BE(port, 16);
  return Buffer.concat([fixed, target]);
}

function nameAt(query: Buffer, start: number): { readonly name: string; readonly end: number } {
  const labels: string[] = [];
  let at = start;
  for (let length = query[at] ?? 0; length > 0; length = query[at] ?? 0) {
    labels.push(query.toString('latin1', at + 1, at + 1 + length));
    at += 1 + length;
  }
  return { name: labels.join('.').toLowerCase(), end: at + 1 };
}
