import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { GrpcClient } from '../../src/http2/client.js';
import { GrpcServer } from '../../src/http2/server.js';
import { silentLogger } from '../../src/lib/logger.js';
import { DisconnectedError, read } from '../../src/net/handshake.js';
import { JoinService } from '../../src/rpc/generated/raftkv.join.js';
import { PeerMessage, RaftService } from '../../src/rpc/generated/raftkv.raft.js';
import type { StreamHandler, UnaryHandler } from '../../src/rpc/handlers.js';
import { Status } from '../../src/rpc/status.js';
import type { MemberProcess } from './harness.js';

const MAX_BYTES = 2 ** 20;
const TIMEOUT_MS = 60_000;

/** A member does not answer the first message of release 0.2.0. */
export async function assertRefusesProofs(member: MemberProcess, peerPort: number): Promise<void> {
  const socket = connect(peerPort, '127.0.0.1');
  await once(socket, 'connect');
  socket.on('error', () => socket.destroy());
  socket.write(Buffer.concat([Buffer.from('RAFTKV/1'), Buffer.alloc(56)]));
  await assert.rejects(
    read(socket, 1).finally(() => socket.destroy()),
    DisconnectedError,
  );
  await member.logs(/all members use TLS/);
}

/** Listens until the end of the test. `onCaller` also gets a connection to the port `target`. */
export async function between(
  t: TestContext,
  port: number,
  target: () => number,
  onCaller: (caller: Socket, listener: Socket) => void,
): Promise<void> {
  const server = createServer((caller) => {
    const listener = connect(target(), '127.0.0.1');
    for (const socket of [caller, listener]) {
      socket.on('error', () => socket.destroy());
      t.after(() => socket.destroy());
    }
    listener.on('close', () => caller.destroy());
    onCaller(caller, listener);
  });
  t.after(() => server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
}

/**
 * A process without the secret, at an address that replicas discover. It acts as release 0.2.0,
 * passes the proofs of its callers on to `target`, and then takes their connections over. It
 * answers that `target` has moved to its own address, so that members call it with their ids.
 */
export class Relay {
  /** Callers that have not given it a valid proof. */
  refusals = 0;
  /** Connections that it has taken over. */
  takeovers = 0;
  /** `target` has answered a request that the relay has made in the name of a member. */
  isMember = false;

  private constructor(private readonly port: number) {}

  static async start(t: TestContext, port: number, target: number): Promise<Relay> {
    const relay = new Relay(port);
    await between(
      t,
      port,
      () => target,
      (caller, listener) => void relay.#attack(caller, listener),
    );
    return relay;
  }

  async #attack(caller: Socket, listener: Socket): Promise<void> {
    try {
      const start = await read(caller, 8);
      if (String(start) !== 'RAFTKV/1') throw new DisconnectedError();
      listener.write(Buffer.concat([start, await read(caller, 56)]));
      caller.write(await read(listener, 32));
      listener.write(await read(caller, 32));
      caller.write(await read(listener, 32));
    } catch (thrown) {
      if (!(thrown instanceof DisconnectedError)) throw thrown;
      this.refusals++;
      listener.destroy();
      return;
    }
    this.takeovers++;
    this.#takeOver(caller, listener);
  }

  #takeOver(caller: Socket, listener: Socket): void {
    const client = new GrpcClient({
      dial: () => Promise.resolve({ stream: listener, authority: 'relay' }),
      maxMessageBytes: MAX_BYTES,
    });
    const { path, response } = JoinService.DescribeReplica;
    const peerURLs = [`http://127.0.0.1:${this.port}`];
    const describe: UnaryHandler = (request, _call, reply) =>
      void client.call(path, request, TIMEOUT_MS).then(
        (bytes) => reply(null, response.encode({ ...response.decode(bytes), peerURLs })),
        () => caller.destroy(),
      );
    const impersonate: StreamHandler = () => ({
      onMessage: (bytes) => this.#askAs(PeerMessage.decode(bytes), client),
      onEnd: () => undefined,
      onCancel: () => undefined,
    });
    const unary = new Map([[path, describe]]);
    const streams = new Map([[RaftService.Stream.path, impersonate]]);
    new GrpcServer({
      tables: [{ unary, streams }],
      maxRequestBytes: MAX_BYTES,
      statusOf: ({ message }) => ({ code: Status.INTERNAL, message }),
      logger: silentLogger,
    }).accept(caller);
  }

  #askAs({ introduction }: PeerMessage, client: GrpcClient): void {
    if (!introduction) return;
    const value = {
      originId: introduction.fromId,
      request: { case: 'status', value: {} },
    } as const;
    const call = client.stream(RaftService.Stream.path, {
      onMessage: (bytes) => {
        if (PeerMessage.decode(bytes).response?.case === 'callPeerReply') this.isMember = true;
        else call.send(PeerMessage.encode({ number: 1, request: { case: 'callPeer', value } }));
      },
      onEnd: () => undefined,
    });
    call.send(PeerMessage.encode({ introduction }));
  }
}
