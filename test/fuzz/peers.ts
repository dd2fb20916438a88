import assert from 'node:assert/strict';
import type { Member } from '../../src/member/member.js';
import { PeerMessage, RaftService } from '../../src/rpc/generated/raftkv.raft.js';
import { Status } from '../../src/rpc/status.js';
import { MalformedMessageError } from '../../src/rpc/wire.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import {
  decodeArgs,
  encodeArgs,
  encodeReply,
  receivedReply,
  type RpcName,
} from '../../src/transport/messages.js';
import { PREFACE, RawClient } from '../http2/raw-client.js';
import { HONEST, HOSTILE, RawPeer, startBehindPeerPort } from '../member/peer-port.js';
import { put } from '../member/support.js';
import { damagedMessage } from '../rpc/random-message.js';
import { until } from '../until.js';
import { FrameGenerator, mutate } from './frames.js';
import { likelyRequest, likelyResponse } from './peer-messages.js';

type Started = Awaited<ReturnType<typeof startBehindPeerPort>>;

const PATHS = Object.values(RaftService).map(({ path }) => path);
/**
 * A stream with a malformed message ends with one of these. Others mean that the server has not
 * recognized it.
 */
const ENDS: readonly number[] = [
  Status.INVALID_ARGUMENT,
  Status.FAILED_PRECONDITION,
  Status.PERMISSION_DENIED,
];
/** What a member logs as an error when a peer lies in a well-formed message. */
const LIES = /^ignored a command|has lost (log )?entries|has diverged|found data inconsistency/;
/** The one lie that stops a member: its only leader keeps contradicting its log. */
const DIVERGED = /has diverged from the log of member/;

/**
 * Starts a real member for each seed, as leader or as follower. A peer sends random and damaged
 * requests and responses to its peer port, and frames that no member sends. The member must keep
 * running, answer another peer, and start again with the data that it has then.
 */
export class PeersTarget {
  /** How many requests of the hostile peer got a reply, by RPC. */
  readonly replies = new Map<string, number>();

  async run(random: SeededRandom): Promise<void> {
    for (let round = 0; round < 20; round++) checkCodecs(damagedMessage(random, PeerMessage));
    const cleanups: (() => unknown)[] = [];
    try {
      const role = random.chance(0.5) ? 'leader' : 'follower';
      await this.#attack(
        await startBehindPeerPort({ after: (run) => cleanups.push(run) }, role),
        random,
      );
    } finally {
      for (const run of cleanups) await run();
    }
  }

  async #attack(started: Started, random: SeededRandom): Promise<void> {
    const { member, failures, lines, url } = started;
    const honest = await started.connect(HONEST);
    if (random.below(4) === 0) await sendFrames(url, random);
    for (let round = 0; round < 10; round++) await this.#stream(started, random);

    const status = await honest.ask('callPeer', {
      originId: HONEST,
      request: { case: 'status', value: { healthMaxAgeMs: 1, isRepairing: false } },
    });
    assert.equal(status?.case, 'callPeerReply', 'another member got no reply');
    await until(
      'all is applied',
      () => member.isStopped || member.consensus.lastApplied === member.consensus.commitIndex,
    );
    const unexpected = failures.filter(({ message }) => !DIVERGED.test(message));
    assert.deepEqual(unexpected, [], 'the member has stopped');
    const errors = lines.filter(({ level, message }) => level === 'error' && !LIES.test(message));
    assert.deepEqual(errors, [], 'the member logged an error');
    await member.stop();
    const restarted = await started.home.start();
    assert.equal(restarted.member.isDamaged, false, 'the data of the member are damaged');
  }

  /** Sends several messages on one stream, which ends with the first malformed one. */
  async #stream({ member, url }: Started, random: SeededRandom): Promise<void> {
    const peer = new RawPeer(url, HOSTILE);
    const responses = random.fork(`responses ${random.word()}`);
    let responsesLeft = 20;
    peer.onRequest = (request) => {
      if (responsesLeft-- > 0) peer.send(likelyResponse(responses, request));
    };
    if (random.below(10) > 0) await peer.introduce(random.chance(0.5));
    askLeader(member);
    for (let count = random.below(20); count > 0 && peer.status === null; count--) {
      if (random.below(20) === 0) {
        peer.send(damagedMessage(random, PeerMessage));
        continue;
      }
      const [name, args] = likelyRequest(random, member.consensus);
      const response = peer.ask(name, args).then((received) => {
        if (received && received.case !== 'failure') {
          this.replies.set(name, (this.replies.get(name) ?? 0) + 1);
        }
      });
      // A membership change may wait for long.
      if (name !== 'forwardRequest' && random.chance(0.7)) await response;
    }
    peer.send(Buffer.of(0xff));
    const { code, message } = await peer.ended;
    assert.ok(ENDS.includes(code), `the stream ended with status ${code}: ${message}`);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

/**
 * Requests of clients, which a follower forwards to its leader. Their outcome depends on the lies.
 */
function askLeader(member: Member): void {
  if (member.isLeader) return;
  void Promise.allSettled([
    put(member, 'k'),
    member.linearizableRead(),
    member.leases.keepAlive(1n),
    member.membership.change({ kind: 'remove', id: 9n }),
  ]);
}

async function sendFrames(url: string, random: SeededRandom): Promise<void> {
  const client = await RawClient.connect(url.slice('http://'.length));
  const frames = new FrameGenerator(random, PATHS).frames(5 + random.below(40));
  client.send(PREFACE, mutate(frames, random));
  // The member closes the connection when it has read everything.
  await new Promise((resolve) => client.socket.end().once('close', resolve));
}

/**
 * Whatever a codec accepts, it must encode again without a difference. It may reject the rest, but
 * only with its own error.
 */
function checkCodecs(bytes: Buffer): void {
  const message = decoded(() => PeerMessage.decode(bytes));
  const name = message?.request?.case;
  const args = name && decoded(() => decodeArgs(name, bytes));
  if (args) assert.deepEqual(decodeArgs(name, encodeArgs(name, args)), args, name);
  const { response } = message ?? {};
  if (!response || response.case === 'failure') return;
  const to = response.case.slice(0, -'Reply'.length) as RpcName;
  const reply = decoded(() => receivedReply(to, response));
  if (reply) assert.deepEqual(PeerMessage.decode(encodeReply(to, reply)).response, response, to);
}

function decoded<T>(decode: () => T): T | null {
  try {
    return decode();
  } catch (error) {
    if (error instanceof MalformedMessageError) return null;
    throw error;
  }
}
