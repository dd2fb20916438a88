import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';

const TYPES = { A: 1, AAAA: 28, SRV: 33 };
const HEADER_BYTES = 12;
const FLAGS_ANSWER = 0x8580;
const NO_SUCH_NAME = 3;
/** The flags of responses without records. A referral is neither authoritative nor recursive. */
const FAILURES = { SERVFAIL: 0x8182, REFUSED: 0x8185, referral: 0x8100 };

type Fault = keyof typeof FAILURES | 'silence' | 'silence for AAAA';

/** A DNS server for tests (RFC 1035). Names have no trailing dot. */
export class DnsServer {
  /** IP addresses, and for SRV queries ports of `localhost`. */
  readonly records = new Map<string, readonly (string | number)[]>();
  /** Queries for names whose first label is in this set get no answer. */
  readonly silent = new Set<string>();
  /** The name of each query for an IPv4 address. */
  readonly asked: string[] = [];
  /** Applies to all names. */
  fault: Fault | null = null;
  delayMs = 0;

  private constructor(private readonly socket: Socket) {
    socket.on('message', (query, { port, address }) => {
      const answer = this.#answer(query);
      if (answer) setTimeout(() => socket.send(answer, port, address), this.delayMs);
    });
  }

  /** The server does not keep the process alive. */
  static async start(port = 0, address = '127.0.0.1'): Promise<DnsServer> {
    const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4').unref();
    await once(socket.bind(port, address), 'listening');
    return new DnsServer(socket);
  }

  /** Environment variables that make raftkv use this server, which needs no namespace. */
  get environment(): Readonly<Record<string, string>> {
    const script = `import { promises as dns } from 'node:dns';
      dns.Resolver = class extends dns.Resolver {
        setServers() {
          super.setServers(['127.0.0.1:${this.socket.address().port}']);
        }
        getServers() {
          return ['127.0.0.1'];
        }
      };`;
    const url = `data:text/javascript,${encodeURIComponent(script)}`;
    return { NODE_OPTIONS: `--import=${url}` };
  }

  #answer(query: Buffer): Buffer | null {
    const labels: string[] = [];
    let at = HEADER_BYTES;
    for (let length; (length = query.readUInt8(at++)) > 0; at += length) {
      labels.push(query.toString('latin1', at, at + length).toLowerCase());
    }
    const name = labels.join('.');
    const type = query.readUInt16BE(at);
    if (type === TYPES.A) this.asked.push(name);
    if (this.silent.has(labels[0] ?? '')) return null;
    const { fault } = this;
    if (fault === 'silence' || (fault === 'silence for AAAA' && type === TYPES.AAAA)) return null;
    const failure = fault === null || fault === 'silence for AAAA' ? null : FAILURES[fault];
    const known = failure === null ? this.records.get(name) : undefined;
    const answers = (known ?? []).map(recordOf).filter((one) => one.readUInt16BE(2) === type);
    const flags = failure ?? FLAGS_ANSWER | (known ? 0 : NO_SUCH_NAME);
    const header = words(query.readUInt16BE(0), flags, 1, answers.length, 0, 0);
    return Buffer.concat([header, query.subarray(HEADER_BYTES, at + 4), ...answers]);
  }
}

const words = (...values: number[]): Buffer =>
  Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]));

/** It points to the name of the question, and has the class IN and the TTL 0. */
function recordOf(value: string | number): Buffer {
  const [type, data] = dataOf(value);
  return Buffer.concat([words(0xc000 | HEADER_BYTES, type, 1, 0, 0, data.length), data]);
}

function dataOf(value: string | number): [type: number, data: Buffer] {
  if (typeof value === 'number') {
    return [TYPES.SRV, Buffer.concat([words(0, 1, value), Buffer.from('\x09localhost\0')])];
  }
  if (isIP(value) === 4) return [TYPES.A, Buffer.from(value.split('.').map(Number))];
  const groups = value.split(':').length;
  const full = value.replace('::', `:${'0:'.repeat(9 - groups)}`);
  return [TYPES.AAAA, words(...full.split(':').map((group) => parseInt(group, 16)))];
}
