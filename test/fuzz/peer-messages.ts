import {
  AuthOperation,
  CommandKind,
  encodeAuthCommand,
  encodeCommand,
} from '../../src/kv/commands.js';
import { type ChangeOfOne, encodeMemberChange, memberChangeMessage } from '../../src/kv/members.js';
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
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import type { RpcName, Rpcs } from '../../src/transport/messages.js';
import { HOSTILE } from '../member/peer-port.js';
import { randomBytes } from '../rpc/random-message.js';

/*
 * Messages that are almost right. Purely random ones hardly ever pass the first check: they have
 * another sender, another term, and keys that do not exist.
 */

const MAX_DEPTH = 6;

function likelyValue(
  random: SeededRandom,
  { kind, message, isKey, isBig }: Field,
  depth: number,
): unknown {
  if (message) return likelyMessage(random, message, depth + 1);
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

/** A message whose fields have few different values, so that messages refer to each other. */
function likelyMessage<T>(random: SeededRandom, type: MessageType<T>, depth = 0): T {
  const message: Record<string, unknown> = {};
  for (const field of type.fields()) {
    if (random.below(3) === 0 || (field.message && depth >= MAX_DEPTH)) continue;
    const value = () => likelyValue(random, field, depth);
    if (field.oneof) {
      if (!message[field.oneof] || random.chance(0.3)) {
        message[field.oneof] = { case: field.property, value: value() };
      }
    } else {
      message[field.property] = field.isRepeated
        ? Array.from({ length: random.below(4) }, value)
        : value();
    }
  }
  return message as T;
}

const REQUESTS: readonly (readonly [CommandKind, MessageType<unknown>, AuthOperation?])[] = [
  [CommandKind.put, etcd.PutRequest],
  [CommandKind.deleteRange, etcd.DeleteRangeRequest],
  [CommandKind.compact, etcd.CompactionRequest],
  [CommandKind.leaseGrant, etcd.LeaseGrantRequest],
  [CommandKind.leaseRevoke, etcd.LeaseRevokeRequest],
  [CommandKind.leaseExpire, commands.LeaseExpire],
  [CommandKind.leaseCheckpoint, commands.LeaseCheckpoints],
  [CommandKind.alarm, commands.Alarm],
  [CommandKind.auth, commands.Authenticate, AuthOperation.authenticate],
  [CommandKind.auth, etcd.AuthUserAddRequest, AuthOperation.userAdd],
  [CommandKind.auth, etcd.AuthUserDeleteRequest, AuthOperation.userDelete],
  [CommandKind.auth, etcd.AuthUserChangePasswordRequest, AuthOperation.userChangePassword],
  [CommandKind.auth, etcd.AuthUserGrantRoleRequest, AuthOperation.userGrantRole],
  [CommandKind.auth, etcd.AuthRoleAddRequest, AuthOperation.roleAdd],
  [CommandKind.auth, etcd.AuthRoleDeleteRequest, AuthOperation.roleDelete],
  [CommandKind.auth, etcd.AuthRoleGrantPermissionRequest, AuthOperation.roleGrantPermission],
];

/** A command that can be decoded, but that no service has checked. Never a membership change. */
export function likelyCommand(random: SeededRandom): Buffer {
  if (random.below(20) === 0) {
    const published = Member.encode({
      ...likelyMessage(random, Member),
      id: HOSTILE,
      incarnation: undefined,
    });
    return encodeCommand(CommandKind.publishMember, 1, 1, published);
  }
  const txn = [CommandKind.txn, etcd.TxnRequest] as (typeof REQUESTS)[number];
  const [kind, type, operation] = random.chance(0.4) ? txn : random.pick(REQUESTS);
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

function likelyPayload(random: SeededRandom): Buffer {
  if (random.chance(0.95)) return likelyCommand(random);
  const bytes = randomBytes(random, random.below(30));
  return random.chance(0.5) ? bytes : encodeCommand(random.below(64) as CommandKind, 1, 1, bytes);
}

/** Never concerns the member itself, which stops when it is removed. */
function likelyChange(random: SeededRandom): ChangeOfOne {
  const id = random.pick([0n, 2n, 7n, 7n, 8n]);
  const peerURLs = random.pick([[], [''], [`http://h${id}:1`]]);
  const kind = random.pick(['add', 'add', 'promote', 'remove', 'update'] as const);
  return { kind, id, peerURLs, isLearner: random.chance(0.7) };
}

function likelyEntry(
  random: SeededRandom,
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

type Request = { [N in RpcName]: [N, Rpcs[N]['args']] }[RpcName];

/** A request of HOSTILE whose term and indexes are near to those of its receiver. */
export function likelyRequest(
  random: SeededRandom,
  { term: currentTerm, role, log, commitIndex }: RaftStatus,
): Request {
  const near = (value: number): number =>
    random.chance(0.9)
      ? value
      : random.pick([0, Math.max(0, value - 1), value + 1, 2 ** 48, 2 ** 53 - 9]);
  // A higher term ends the leadership, so it is rare.
  const term =
    role === 'leader' && random.chance(0.9) ? currentTerm : near(Math.max(1, currentTerm));
  const isRequestOfLeader = random.chance(role === 'leader' ? 0.1 : 0.8);
  const names = isRequestOfLeader
    ? ([
        'appendEntries',
        'appendEntries',
        'appendEntries',
        'installSnapshot',
        'timeoutNow',
      ] as const)
    : ([
        'forwardProposals',
        'forwardProposals',
        'forwardRequest',
        'readIndex',
        'requestVote',
        'callPeer',
      ] as const);
  const name = random.pick(names);
  switch (name) {
    case 'appendEntries': {
      const prevLogIndex = near(log.lastIndex);
      const prevLogTerm = near(log.termAt(prevLogIndex) ?? 0);
      const entryAt = (_: unknown, position: number) =>
        likelyEntry(random, prevLogIndex + 1 + position, near(term), log.configuration);
      const entries = Array.from({ length: random.below(4) }, entryAt);
      const leaderCommit = near(prevLogIndex + random.below(4));
      return [
        name,
        {
          term,
          leaderId: HOSTILE,
          prevLogIndex,
          prevLogTerm,
          entries,
          leaderCommit,
          round: near(0),
          replicatedIndex: leaderCommit,
          leaderSavedIndex: leaderCommit,
          prevLogChecksum: 0,
          logSummary: undefined,
        },
      ];
    }
    case 'installSnapshot': {
      const snapshot = {
        index: near(commitIndex + 1),
        term: near(term),
        configuration: log.configuration,
      };
      const chunk = {
        ...likelyMessage(random, SnapshotChunk),
        table: random.pick(['meta', 'lease', 'member', '']),
      };
      const data = random.chance(0.8) ? seal(SnapshotChunk.encode(chunk)) : randomBytes(random, 9);
      const position = { transferId: near(1), offset: near(0), done: random.chance(0.5) };
      return [name, { term, leaderId: HOSTILE, snapshot, data, ...position }];
    }
    case 'timeoutNow':
      return [name, { term, leaderId: HOSTILE }];
    case 'requestVote':
      return [name, { ...likelyMessage(random, RequestVoteArgs), term, candidateId: HOSTILE }];
    case 'forwardProposals': {
      const proposals = Array.from({ length: random.below(5) }, () => likelyPayload(random));
      return [name, { term, originId: HOSTILE, proposals, usesReserve: false }];
    }
    case 'forwardRequest': {
      const change = memberChangeMessage(likelyChange(random));
      const value = {
        bootId: near(1),
        sequence: near(random.below(99)),
        isRepeated: random.chance(0.3),
        change,
      };
      const leaseTimes = {
        case: 'leaseTimes',
        value: likelyMessage(random, LeaseTimesRequest),
      } as const;
      const request = random.chance(0.5) ? leaseTimes : ({ case: 'memberChange', value } as const);
      return [name, { term, originId: HOSTILE, request }];
    }
    case 'readIndex':
      return [name, { term, originId: HOSTILE }];
    case 'callPeer':
      return [name, { ...likelyMessage(random, PeerRequest), originId: HOSTILE }];
  }
}

/** A response of the right kind with random content, mostly in the term of the request. */
export function likelyResponse(random: SeededRandom, { number, request }: PeerMessage): Buffer {
  const field = PeerMessage.fields().find(
    ({ property }) => property === `${request?.case}Reply`,
  ) as Field;
  const value = likelyValue(random, field, 0) as { term?: number };
  if (request && 'term' in request.value && random.chance(0.95)) value.term = request.value.term;
  return PeerMessage.encode({
    number,
    response: { case: field.property, value } as PeerMessage['response'],
  });
}
