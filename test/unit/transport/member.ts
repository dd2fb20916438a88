import type { TestContext } from 'node:test';
import { SystemClock } from '../../../src/lib/clock.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { type HandshakeParts, MemberHandshake } from '../../../src/lifecycle/handshake.js';
import type { PeerCallHandler, PeerHandler } from '../../../src/raft/ports.js';
import { DEFAULT_RULES } from '../../../src/tls/certificate-files.js';
import { PeerSecret, type Secrets } from '../../../src/tls/peer-secret.js';
import { openTls } from '../../../src/tls/port-tls.js';
import type { RpcName, Rpcs } from '../../../src/transport/messages.js';
import type { PeerOptions } from '../../../src/transport/peer.js';
import {
  type PeerServer,
  type PeerServerOptions,
  startPeerServer,
} from '../../../src/transport/server.js';
import { GrpcTransport } from '../../../src/transport/transport.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { sampleReplies } from './messages.js';

export const CLUSTER = 7n;

/** What a member knows about its cluster. */
type Knowledge = Partial<
  Pick<HandshakeParts, 'peers' | 'isStopped' | 'isRemoved' | 'askForMembers' | 'onOutdatedPeer'>
>;
type Identity = HandshakeParts['identity'];

/** Options of a peer port that accepts these members. */
export function knowing(...ids: readonly bigint[]): Knowledge {
  return { peers: () => ids.map((id) => ({ id, peerURLs: [] })) };
}

/** A secret from a file whose lines are `lines`. It follows later changes of `lines`. */
export function secretOf(lines: readonly string[], isOptional = false): Promise<PeerSecret> {
  const read = async () => [...lines] as unknown as Secrets;
  return PeerSecret.open({ files: [], read }, isOptional, silentLogger);
}

/** The TLS settings of a member with these files. */
export function tlsOf(pair: { readonly cert: string; readonly key: string }, ca: string) {
  const named = (path: string) => ({ option: '', path });
  const [cert, key] = [named(pair.cert), named(pair.key)];
  return openTls(
    {
      cert,
      key,
      clientCert: cert,
      clientKey: key,
      ca: named(ca),
      crl: null,
      isAuto: false,
      autoValidityYears: 1,
      rules: DEFAULT_RULES,
      requiresClientCertificate: false,
      checksOrigin: false,
      allowed: { commonNames: [], hostnames: [] },
    },
    { dataDir: '', port: 'peer', hosts: [] },
    silentLogger,
  );
}

/** The real handshake of a member that has a leader, and accepts every incarnation. */
export function testHandshake(
  memberId: bigint,
  differences: Partial<Identity> = {},
  knowledge: () => Knowledge = () => ({}),
): MemberHandshake {
  const identity: Identity = {
    clusterId: CLUSTER,
    timeline: { id: 1n, origin: 0n, isOpen: false, ancestors: [] },
    credentialsFor: (peer) => ({
      clusterId: identity.clusterId,
      timeline: identity.timeline,
      fromId: memberId,
      incarnation: { number: 1, id: memberId },
      knownIncarnation: identity.latestIncarnation(peer),
      toName: '',
      hasLeader: true,
    }),
    reportIfForgotten: () => false,
    onForgottenBy: () => undefined,
    stopIfSecondCluster: () => undefined,
    latestIncarnation: () => undefined,
    accepts: () => true,
    ...differences,
  };
  return new MemberHandshake({
    memberId,
    peerURLs: [],
    identity,
    clock: new SystemClock(),
    peers: () => knowledge().peers?.() ?? [],
    isStopped: () => knowledge().isStopped?.() ?? false,
    isRemoved: (id) => knowledge().isRemoved?.(id) ?? false,
    askForMembers: async () => knowledge().askForMembers?.() ?? null,
    onRepairClaimed: () => undefined,
    onOutdatedPeer: (reason) => knowledge().onOutdatedPeer?.(reason),
  });
}

type Responder<N extends RpcName> = (args: Rpcs[N]['args']) => Promise<Rpcs[N]['reply'] | null>;

/** Records the requests and returns the sample replies, or what a test wants instead. */
export class FakeHandler implements PeerHandler, PeerCallHandler {
  readonly asked: { name: RpcName; args: Rpcs[RpcName]['args'] }[] = [];
  readonly requestVote = this.#answering('requestVote');
  readonly appendEntries = this.#answering('appendEntries');
  readonly installSnapshot = this.#answering('installSnapshot');
  readonly timeoutNow = this.#answering('timeoutNow');
  readonly forwardProposals = this.#answering('forwardProposals');
  readonly readIndex = this.#answering('readIndex');
  readonly forwardRequest = this.#answering('forwardRequest');
  readonly callPeer = this.#answering('callPeer');

  constructor(private readonly instead: { [N in RpcName]?: Responder<N> } = {}) {}

  #answering<N extends RpcName>(name: N): Responder<N> {
    return async (args) => {
      this.asked.push({ name, args });
      const instead = this.instead[name];
      return instead ? instead(args) : sampleReplies[name];
    };
  }
}

interface TestMemberOptions extends Partial<PeerOptions> {
  readonly handler?: FakeHandler;
  readonly identity?: Partial<Identity>;
}

/** A member that only has a transport. It is closed after the test. */
export class TestMember {
  readonly lines: LogLine[] = [];
  readonly handler: FakeHandler;
  readonly transport: GrpcTransport;
  #server: PeerServer | null = null;
  #knowledge: Knowledge = {};

  constructor(
    private readonly t: TestContext,
    readonly id: bigint,
    { handler = new FakeHandler(), identity, ...options }: TestMemberOptions = {},
  ) {
    this.handler = handler;
    this.transport = new GrpcTransport({
      memberId: id,
      handshake: testHandshake(id, identity, () => this.#knowledge),
      logger: recordingLogger(this.lines),
      ...options,
    });
    t.after(() => this.transport.close());
    this.transport.serve(handler);
  }

  /** Opens the peer port. Resolves to its URL. */
  async listen(options: Partial<PeerServerOptions> & Knowledge = {}): Promise<string> {
    this.#knowledge = options;
    const server = await startPeerServer(this.transport, {
      listenUrls: ['http://127.0.0.1:0'],
      handler: this.handler,
      ...options,
    });
    this.#server = server;
    this.t.after(() => server.close());
    return server.addresses[0] as string;
  }

  /** From now on, the port rejects all callers. */
  forgetPeers(): void {
    this.#knowledge = {};
  }

  async stop(): Promise<void> {
    this.transport.close();
    await this.#server?.close();
  }

  /** The logged reasons for rejected and failed connections. */
  get reasons(): string[] {
    const lines = this.lines.filter(({ message }) => message !== 'peer is unreachable');
    return lines.flatMap(({ fields }) => ('reason' in fields ? [String(fields['reason'])] : []));
  }

  /** Sends a request of any kind. */
  ask<N extends RpcName>(
    peer: bigint,
    name: N,
    args: Rpcs[N]['args'],
  ): Promise<Rpcs[N]['reply'] | null> {
    type Methods = {
      [M in RpcName]: (
        peer: bigint,
        args: Rpcs[M]['args'],
        timeoutMs: number,
      ) => Promise<Rpcs[M]['reply'] | null>;
    };
    const methods: Methods = this.transport;
    return methods[name](peer, args, LONG_MS);
  }
}

/** No test waits for it. */
const LONG_MS = 3_600_000;
