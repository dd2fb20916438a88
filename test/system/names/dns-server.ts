import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { type Answer, decode, encode, type Question } from 'dns-packet';

const FLAGS_ANSWER = 0x8580;
const NO_SUCH_NAME = 3;
/** The flags of responses without records. A referral is neither authoritative nor recursive. */
const FAILURES = { SERVFAIL: 0x8182, REFUSED: 0x8185, referral: 0x8100 };

type Records = readonly (string | number)[];
type Fault = keyof typeof FAILURES | 'silence' | 'silence for AAAA';

/** A DNS server for tests (RFC 1035). Names have no trailing dot. */
export class DnsServer {
  /** IP addresses, and for SRV queries ports of `localhost`. */
  readonly records = new Map<string, Records>();
  /** Queries for names whose first label is in this set get no answer. */
  readonly silent = new Set<string>();
  /** The name of each query for an IPv4 address. */
  readonly asked: string[] = [];
  /** Applies to all names. */
  fault: Fault | null = null;
  delayMs = 0;
  /** How long the server repeats an answer, including the answer that a name does not exist. */
  cacheMs = 0;
  readonly #cache = new Map<string, Records | undefined>();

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

  #lookUp(name: string): Records | undefined {
    if (this.#cache.has(name)) return this.#cache.get(name);
    const records = this.records.get(name);
    if (this.cacheMs > 0) {
      this.#cache.set(name, records);
      setTimeout(() => this.#cache.delete(name), this.cacheMs).unref();
    }
    return records;
  }

  #answer(query: Buffer): Buffer | null {
    const { id, questions = [] } = decode(query);
    const [question] = questions as [Question];
    const { type } = question;
    const name = question.name.toLowerCase();
    if (type === 'A') this.asked.push(name);
    if (this.silent.has(name.split('.')[0] ?? '')) return null;
    const { fault } = this;
    if (fault === 'silence' || (fault === 'silence for AAAA' && type === 'AAAA')) return null;
    const failure = fault === null || fault === 'silence for AAAA' ? null : FAILURES[fault];
    const known = failure === null ? this.#lookUp(name) : undefined;
    const answers = (known ?? [])
      .map((value) => recordOf(question.name, value))
      .filter((record) => record.type === type);
    const flags = failure ?? FLAGS_ANSWER | (known ? 0 : NO_SUCH_NAME);
    return encode({ type: 'response', id, flags, questions, answers });
  }
}

/** The record has the class IN and the TTL 0. */
function recordOf(name: string, value: string | number): Answer {
  if (typeof value === 'number') {
    return { name, type: 'SRV', data: { weight: 1, port: value, target: 'localhost' } };
  }
  return { name, type: isIP(value) === 4 ? 'A' : 'AAAA', data: value };
}
