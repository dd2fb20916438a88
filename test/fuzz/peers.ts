import assert from 'node:assert/strict';
import { PeerMessage, RaftService } from '../../src/rpc/generated/raftkv.raft.js';
import { Status } from '../../src/rpc/status.js';
import type { TestRandom } from '../support/random.js';
import { until } from '../support/until.js';
import { PREFACE, RawClient } from '../unit/http2/raw-client.js';
import { HONEST, HOSTILE, RawPeer, startBehindPeerPort } from '../unit/member/peer-port.js';
import { put } from '../unit/member/support.js';
import { damagedMessage } from '../unit/rpc/random-message.js';
import { mutate, randomFrames } from './frames.js';
import { likelyRequest, likelyResponse } from './peer-messages.js';

type Started = Awaited<ReturnType<typeof startBehindPeerPort>>;

const PATHS = Object.values(RaftService).map(({ path }) => path);
/**
 * A stream with a malformed message ends with one of these. Others mean that the server has not
 * recognized it.
 */
const ENDS: number[] = [
  Status.INVALID_ARGUMENT,
  Status.FAILED_PRECONDITION,
  Status.PERMISSION_DENIED,
];
/** What a member logs as an error when a peer sends false data in a well-formed message. */
const LIES = /^ignored a command|has lost (log )?entries|has diverged|found data inconsistency/;
/** The only false data that stop a member: its only leader keeps contradicting its log. */
const DIVERGED = /has diverged from the log of member/;

/**
 * Starts a real member for each seed, as leader or as follower. A peer sends random and damaged
 * requests and responses to its peer port, and frames that no member sends. The member must keep
 * running, answer another peer, and start again with the data that it has then.
 */
export class PeersTarget {
  /** The RPCs of the hostile peer that got a reply. */
  readonly replies = new Set<string>();

  async run(random: TestRandom): Promise<void> {
    const cleanups: (() => unknown)[] = [];
    try {
      const role = random.chance(0.5) ? 'leader' : 'follower';
      const started = await startBehindPeerPort({ after: (run) => cleanups.push(run) }, role);
      await this.#attack(started, random);
    } finally {
      for (const run of cleanups) await run();
    }
  }

  async #attack(started: Started, random: TestRandom): Promise<void> {
    const { member, failures, lines, url } = started;
    const honest = await started.connect(HONEST);
    if (random.chance(0.25)) {
      const client = await RawClient.connect(new URL(url).host);
      client.send(PREFACE, mutate(randomFrames(random, PATHS), random));
      // The member closes the connection when it has read everything.
      await new Promise((resolve) => client.socket.end().once('close', resolve));
    }
    for (let round = 0; round < 10; round++) await this.#stream(started, random);

    const status = await honest.ask('callPeer', {
      originId: HONEST,
      request: {
        case: 'status',
        value: {
          healthMaxAgeMs: 1,
          isRepairing: false,
          isStopping: false,
          asksAboutWork: false,
          callsVoters: false,
        },
      },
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
    assert.equal(restarted.member.isDamaged, false, 'the data of the member is damaged');
  }

  /** Sends several messages on one stream, which ends with the first malformed one. */
  async #stream({ member, url }: Started, random: TestRandom): Promise<void> {
    const peer = new RawPeer(url, HOSTILE);
    const responses = random.fork(`responses ${random.word()}`);
    let responsesLeft = 20;
    peer.onRequest = (request) => {
      if (responsesLeft-- > 0) peer.send(likelyResponse(responses, request));
    };
    if (random.chance(0.9)) await peer.introduce(random.chance(0.5));
    if (!member.isLeader) {
      // A follower forwards these requests of clients. Their outcome depends on the false data of
      // the peer.
      void Promise.allSettled([
        put(member, 'k'),
        member.linearizableRead(),
        member.leases.keepAlive(1n),
        member.membership.change({ kind: 'remove', id: 9n }),
      ]);
    }
    for (let count = random.below(20); count > 0 && peer.status === null; count--) {
      if (random.chance(0.05)) {
        peer.send(damagedMessage(random, PeerMessage));
        continue;
      }
      const { name, args } = likelyRequest(random, member.consensus);
      const response = peer.ask(name, args).then((received) => {
        if (received && received.case !== 'failure') this.replies.add(name);
      });
      // A membership change may wait for a long time.
      if (name !== 'forwardRequest' && random.chance(0.7)) await response;
    }
    peer.send(Buffer.of(0xff));
    const { code, message } = await peer.ended;
    assert.ok(ENDS.includes(code), `the stream ended with status ${code}: ${message}`);
  }
}
