import {
  AuthOperation,
  CommandKind,
  encodeAuthCommand,
  encodeCommand,
} from '../../src/kv/commands.js';
import { encodeMemberChange, memberChangeMessage } from '../../src/kv/member-changes.js';
import { makeEntry } from '../../src/raft/entry-codec.js';
import type { Configuration, LogEntry } from '../../src/raft/messages.js';
import type { RaftStatus } from '../../src/raft/status.js';
import * as etcd from '../../src/rpc/generated/etcdserverpb.js';
import * as commands from '../../src/rpc/generated/raftkv.commands.js';
import {
  LeaseTimesRequest,
  PeerMessage,
  PeerRequest,
  RequestVoteArgs,
} from '../../src/rpc/generated/raftkv.raft.js';
import { Member, SnapshotChunk } from '../../src/rpc/generated/raftkv.store.js';
import type { Field, MessageType } from '../../src/rpc/message.js';
import { seal } from '../../src/storage/checksums.js';
import type { RpcName, Rpcs } from '../../src/transport/messages.js';
import type { ChangeOfOne } from '../support/change-of-one.js';
import type { TestRandom } from '../support/random.js';
import { HOSTILE } from '../unit/member/peer-port.js';
import { randomBytes, randomMessage } from '../unit/rpc/random-message.js';

/*
 * Messages that are almost right. Purely random ones hardly ever pass the first check: they have
 * another sender, another term, and keys that do not exist.
 */

/** Fields have few different values, so that messages refer to each other. */
function likelyScalar(random: TestRandom, { kind, isKey, isBig }: Field): unknown {
  if (kind === 'bool') return random.below(3) === 0;
  if (kind === 'string' || kind === 'bytes') {
    const text = random.pick(['', '\0', 'a', 'a', 'b', 'c', 'root']);
    return kind === 'string' || isKey ? text : Buffer.from(text);
  }
  const isShort = kind === 'enum' || kind.endsWith('32');
  const extremes = [
    isShort ? 2 ** 31 - 1 : 2 ** 53 - 1,
    kind.startsWith('int') || kind === 'enum' ? -1 : 9,
  ];
  const value = random.chance(0.9) ? random.pick([0, 0, 1, 2, 3]) : random.pick(extremes);
  return isBig ? BigInt(value) : value;
}

const likelyMessage = <T>(random: TestRandom, type: MessageType<T>): T =>
  randomMessage(random, type, likelyScalar);

type Command = readonly [CommandKind, MessageType<unknown>, AuthOperation?];

const { auth } = CommandKind;
const TXN: Command = [CommandKind.txn, etcd.TxnRequest];
const COMMANDS: readonly Command[] = [
  [CommandKind.put, etcd.PutRequest],
  [CommandKind.deleteRange, etcd.DeleteRangeRequest],
  [CommandKind.compact, etcd.CompactionRequest],
  [CommandKind.leaseGrant, etcd.LeaseGrantRequest],
  [CommandKind.leaseRevoke, etcd.LeaseRevokeRequest],
  [CommandKind.leaseExpire, commands.LeaseExpire],
  [CommandKind.leaseCheckpoint, commands.LeaseCheckpoints],
  [CommandKind.alarm, commands.Alarm],
  [auth, commands.Authenticate, AuthOperation.authenticate],
  [auth, etcd.AuthUserAddRequest, AuthOperation.userAdd],
  [auth, etcd.AuthUserDeleteRequest, AuthOperation.userDelete],
  [auth, etcd.AuthUserChangePasswordRequest, AuthOperation.userChangePassword],
  [auth, etcd.AuthUserGrantRoleRequest, AuthOperation.userGrantRole],
  [auth, etcd.AuthRoleAddRequest, AuthOperation.roleAdd],
  [auth, etcd.AuthRoleDeleteRequest, AuthOperation.roleDelete],
  [auth, etcd.AuthRoleGrantPermissionRequest, AuthOperation.roleGrantPermission],
];

/** A command that can be decoded, but that no service has checked. Never a membership change. */
export function likelyCommand(random: TestRandom): Buffer {
  if (random.below(20) === 0) {
    const published = Member.encode({
      ...likelyMessage(random, Member),
      id: HOSTILE,
      incarnation: undefined,
    });
    return encodeCommand(CommandKind.publishMember, 1, 1, published);
  }
  const [kind, type, operation] = random.chance(0.4) ? TXN : random.pick(COMMANDS);
  const request = type.encode(likelyMessage(random, type));
  const caller = random.chance(0.2) ? { user: 'root', revision: random.below(3) } : null;
  return encodeCommand(
    kind,
    1,
    1,
    operation ? encodeAuthCommand(operation, request) : request,
    caller,
  );
}

function likelyPayload(random: TestRandom): Buffer {
  if (random.chance(0.95)) return likelyCommand(random);
  const bytes = randomBytes(random, random.below(30));
  return random.chance(0.5) ? bytes : encodeCommand(random.below(64) as CommandKind, 1, 1, bytes);
}

/** Never affects the member itself, which stops when it is removed. */
function likelyChange(random: TestRandom): ChangeOfOne {
  const id = random.pick([0n, 2n, 7n, 7n, 8n]);
  const peerURLs = random.pick([[], [''], [`http://h${id}:1`]]);
  const kind = random.pick(['add', 'add', 'promote', 'remove', 'update'] as const);
  return { kind, id, peerURLs, isLearner: random.chance(0.7) };
}

function likelyEntry(
  random: TestRandom,
  index: number,
  term: number,
  { voters, learners }: Configuration,
): LogEntry {
  if (random.chance(0.85)) return makeEntry(index, term, likelyPayload(random));
  const change = likelyChange(random);
  const changed = (ids: readonly bigint[]): bigint[] => {
    const others = ids.filter((id) => id !== change.id);
    return random.chance(0.5) ? others : [...others, change.id].sort();
  };
  const next = { voters: changed(voters), learners: changed(learners) };
  const command = encodeCommand(CommandKind.changeMember, 1, 1, encodeMemberChange(change));
  const payload = random.chance(0.9) ? command : likelyPayload(random);
  return makeEntry(index, term, payload, random.chance(0.9) ? next : null);
}

/** The requests that only a leader sends, and the others. Some are more frequent. */
const OF_LEADERS: RpcName[] = [
  'appendEntries',
  'appendEntries',
  'appendEntries',
  'installSnapshot',
  'timeoutNow',
];
const OF_OTHERS: RpcName[] = [
  'forwardProposals',
  'forwardProposals',
  'forwardRequest',
  'readIndex',
  'requestVote',
  'callPeer',
];

/**
 * A request of HOSTILE whose term and indexes are close to the term and indexes of its receiver.
 */
export function likelyRequest(
  random: TestRandom,
  { term: theirs, role, log, commitIndex }: RaftStatus,
) {
  const near = (value: number) =>
    random.chance(0.9)
      ? value
      : random.pick([0, Math.max(0, value - 1), value + 1, 2 ** 48, 2 ** 53 - 9]);
  const isLeader = role === 'leader';
  // A higher term ends the leadership, so it is rare.
  const term = isLeader && random.chance(0.9) ? theirs : near(Math.max(1, theirs));
  const sender = { term, leaderId: HOSTILE, originId: HOSTILE, candidateId: HOSTILE };
  const { configuration } = log;
  const requests: { [N in RpcName]: () => Rpcs[N]['args'] } = {
    appendEntries() {
      const prevLogIndex = near(log.lastIndex);
      const leaderCommit = near(prevLogIndex + random.below(4));
      return {
        ...sender,
        prevLogIndex,
        prevLogTerm: near(log.termAt(prevLogIndex) ?? 0),
        entries: Array.from({ length: random.below(4) }, (_, position) =>
          likelyEntry(random, prevLogIndex + 1 + position, near(term), configuration),
        ),
        leaderCommit,
        round: near(0),
        replicatedIndex: leaderCommit,
        leaderSavedIndex: leaderCommit,
        prevLogChecksum: 0,
        logSummary: undefined,
      };
    },
    installSnapshot() {
      const table = random.pick(['meta', 'lease', 'member', '']);
      const chunk = SnapshotChunk.encode({ ...likelyMessage(random, SnapshotChunk), table });
      return {
        ...sender,
        snapshot: { index: near(commitIndex + 1), term: near(term), configuration },
        data: random.chance(0.8) ? seal(chunk) : randomBytes(random, 9),
        attemptId: near(1),
        offset: near(0),
        done: random.chance(0.5),
      };
    },
    forwardProposals: () => ({
      ...sender,
      proposals: Array.from({ length: random.below(5) }, () => likelyPayload(random)),
    }),
    forwardRequest() {
      if (random.chance(0.5)) {
        const value = likelyMessage(random, LeaseTimesRequest);
        return { ...sender, request: { case: 'leaseTimes', value } };
      }
      const value = {
        bootId: near(1),
        sequence: near(random.below(99)),
        isRepeated: random.chance(0.3),
        authVersion: random.below(3),
        change: memberChangeMessage(likelyChange(random)),
      };
      return { ...sender, request: { case: 'memberChange', value } };
    },
    requestVote: () => ({ ...likelyMessage(random, RequestVoteArgs), ...sender }),
    callPeer: () => ({ ...likelyMessage(random, PeerRequest), ...sender }),
    timeoutNow: () => sender,
    readIndex: () => sender,
  };
  const name = random.pick(random.chance(isLeader ? 0.1 : 0.8) ? OF_LEADERS : OF_OTHERS);
  return { name, args: requests[name]() };
}

/** A response of the right kind with random content, mostly in the term of the request. */
export function likelyResponse(random: TestRandom, { number, request }: PeerMessage): Buffer {
  const name = `${request?.case}Reply`;
  const type = PeerMessage.fields().find(({ property }) => property === name)!.message!;
  const value = likelyMessage(random, type) as { term?: number };
  if (request && 'term' in request.value && random.chance(0.95)) value.term = request.value.term;
  return PeerMessage.encode({ number, response: { case: name, value } as PeerMessage['response'] });
}
