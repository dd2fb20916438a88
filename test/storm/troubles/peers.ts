import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandKind, encodeCommand } from '../../../src/kv/commands.js';
import {
  type Introduction,
  PeerMessage,
  RaftService,
} from '../../../src/rpc/generated/raftkv.raft.js';
import { WireWriter } from '../../../src/rpc/wire.js';
import { methods } from '../../wire/etcd-messages.js';
import { framed, messagesOf } from '../../wire/grpc-connection.js';
import type { Decoded } from '../../wire/protobuf.js';
import { HOST, MIB, times } from '../requests.js';
import type { Scene, Trouble } from '../trouble.js';
import { GZIP, gzipMessage } from './frames.js';
import { leaveOpen } from './grpc.js';

const { path: STREAM_PATH } = RaftService.Stream;
const NO_MESSAGE = Buffer.of(0xff, 0xff, 0xff);
const UNKNOWN_KIND = 63 as CommandKind;
/** How long a false member stays connected after its message. */
const LINGER_MS = 200;

const forwarded = (term: number, originId: bigint, proposal: Buffer): Buffer =>
  PeerMessage.encode({
    number: 1,
    request: { case: 'forwardProposals', value: { term, originId, proposals: [proposal] } },
  });

/** Messages that no member sends. None of them is a valid step of consensus. */
const MALFORMED: Readonly<Record<string, (term: number, sender: bigint) => Buffer>> = {
  'unknown-command': (term, sender) =>
    forwarded(term, sender, encodeCommand(UNKNOWN_KIND, 1, 1, NO_MESSAGE)),
  'short-command': (term, sender) => forwarded(term, sender, Buffer.of(CommandKind.put)),
  'damaged-put': (term, sender) =>
    forwarded(term, sender, encodeCommand(CommandKind.put, 1, 1, NO_MESSAGE)),
  'damaged-member': (term, sender) =>
    forwarded(term, sender, encodeCommand(CommandKind.publishMember, 1, 1, NO_MESSAGE)),
  'empty-request': (term, originId) =>
    PeerMessage.encode({
      number: 1,
      request: { case: 'forwardRequest', value: { term, originId } },
    }),
  'unasked-response': () =>
    PeerMessage.encode({ number: 7, response: { case: 'failure', value: 'none' } }),
  'no-message': () => NO_MESSAGE,
};

/** Introduces itself at the peer port, and sends `message` after the answer, which it returns. */
async function converse(
  port: number,
  introduction: Partial<Introduction>,
  message?: Buffer,
): Promise<Introduction> {
  const session = connect(`http://${HOST}:${port}`);
  // The errors of the session reach the stream too.
  session.on('error', () => undefined);
  try {
    const stream = session.request({
      ':method': 'POST',
      ':path': STREAM_PATH,
      'content-type': 'application/grpc',
    });
    // After the answer, the member may reset the stream.
    stream.on('error', () => undefined);
    stream.write(framed(PeerMessage.encode({ introduction })));
    const [bytes] = (await once(stream, 'data', { signal: AbortSignal.timeout(5_000) })) as [
      Buffer,
    ];
    const answer = PeerMessage.decode(messagesOf(bytes)[0] as Buffer).introduction;
    assert.ok(answer, 'the first message is no introduction');
    if (message) {
      stream.write(framed(message));
      await sleep(LINGER_MS);
    }
    return answer;
  } finally {
    session.destroy();
  }
}

/** Sends one message to the leader in the name of a follower. */
async function impersonate(
  { stage }: Scene,
  messageOf: (term: number, sender: bigint) => Buffer,
): Promise<void> {
  const { honest, leader, follower, verdict } = stage;
  const list = (await honest.call(methods.memberList, {})) as Decoded;
  const header = list['header'] as { cluster_id: bigint; raft_term: bigint };
  const idOf = (name: string) =>
    (list['members'] as Decoded[]).find((one) => one['name'] === name)?.['ID'] as bigint;
  const names = {
    clusterId: header.cluster_id,
    fromId: idOf(follower.name),
    toId: idOf(leader.name),
    skipsVersion1: true,
    timeline: { id: 0n, origin: 0n, isOpen: true, ancestors: [] },
  };
  await verdict.eventually(
    'the honest client is served',
    `a peer connects to ${leader.name}`,
    async () => {
      // The leader refuses this introduction, but its answer has the incarnation it expects.
      const { knownIncarnation, version } = await converse(leader.peerPort, names);
      const introduction = {
        ...names,
        version,
        incarnation: knownIncarnation ?? { number: 1, id: 1n },
      };
      await converse(
        leader.peerPort,
        introduction,
        messageOf(Number(header.raft_term), names.fromId),
      );
    },
  );
}

export const PEER_TROUBLES: readonly Trouble[] = [
  {
    name: 'peer-gzip',
    description: 'a stranger at the peer port sends 64 KB that inflate to millions of proposals',
    async run(scene) {
      const count = scene.between('connections', 1, 8);
      const emptyProposals = Buffer.alloc(scene.pick('MiB', [4, 60]) * MIB, Buffer.of(0x1a, 0x00));
      const bomb = gzipMessage(new WireWriter().bytes(3, [emptyProposals]).finish());
      const connections = await scene.connections(count, scene.target.peerPort);
      await scene.waitFor(
        connections.map((connection) => leaveOpen(connection, STREAM_PATH, bomb, GZIP)),
      );
    },
  },
  {
    name: 'peer-half-messages',
    description: 'strangers at the peer port send large messages whose last byte never arrives',
    async run(scene) {
      const sizeMib = scene.pick('MiB', [4, 15, 60]);
      const body = framed(Buffer.alloc(sizeMib * MIB)).subarray(0, -1);
      const connections = await scene.connections(300 / sizeMib, scene.target.peerPort);
      await scene.waitFor(
        connections.map((connection) => leaveOpen(connection, STREAM_PATH, body, [])),
      );
    },
  },
  {
    name: 'malformed-peer',
    description: 'malformed messages to the leader, in the name of a follower',
    // It interrupts the connection of that follower.
    takes: ['a member'],
    async run(scene) {
      const kinds = times(3, () => scene.pick('message', Object.keys(MALFORMED)));
      for (const kind of kinds) {
        await impersonate(scene, MALFORMED[kind] as (typeof MALFORMED)[string]);
      }
    },
  },
];
