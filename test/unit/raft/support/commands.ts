import assert from 'node:assert/strict';
import { changeConfiguration } from '../../../../src/raft/membership.js';
import type { Configuration } from '../../../../src/raft/messages.js';
import type { RaftCluster } from './cluster.js';
import { describeLog, describeMember, describeMessage, select, selector } from './describe.js';
import type { Member } from './member.js';
import type { Message } from './network.js';
import { EMPTY_STATE } from './toy-machine.js';

/** A line of a scenario. scenarios/README.md describes the commands. */
interface Scene {
  readonly cluster: RaftCluster;
  /** The arguments, apart from those of the form `name=value`. */
  readonly words: string[];
  readonly settings: URLSearchParams;
  /** Adds a line to the output. */
  readonly see: (line: string) => void;
}

type Command = (scene: Scene) => unknown;

/** Timeout of client requests, unless the script contains `timeout=MS`. */
const TIMEOUT_MS = 60_000;

/** The named members, or all. */
function findMembers(cluster: RaftCluster, names: string[]): Member[] {
  return names.length > 0 ? names.map((name) => cluster.member(name)) : cluster.all;
}

/** A command for the named members, or for all. */
function each(run: (member: Member, scene: Scene) => unknown): Command {
  return async (scene) => {
    for (const member of findMembers(scene.cluster, scene.words)) {
      const running = run(member, scene);
      // If the command returns no promise, all members are affected at the same moment.
      if (running instanceof Promise) await running;
    }
  };
}

/** A command for the member that its first word names. It gets the other words. */
function one(run: (member: Member, scene: Scene) => unknown): Command {
  return ({ words: [name, ...words], ...scene }) =>
    run(scene.cluster.member(name), { ...scene, words });
}

/** A command for the selected messages. There must be some. */
function eachMessage(run: (message: Message, cluster: RaftCluster) => unknown): Command {
  return async ({ cluster, words }) => {
    const messages = select(cluster, words);
    assert.ok(messages.length > 0, 'there is no such message');
    for (const message of messages) await run(message, cluster);
  };
}

const image = one((member, { cluster, words, settings }) => {
  assert.equal(member.node, null);
  const [index, term] = settings.get('snapshot')?.split('@').map(Number) ?? [];
  member.drawLog(words.map(Number), { index, term });
  const vote = settings.get('vote');
  member.disk.hardState = {
    currentTerm: Number(settings.get('term') ?? member.disk.hardState.currentTerm),
    votedFor: vote ? cluster.member(vote).id : null,
  };
});

function option({ cluster, words: [name = '', value = '', ...names] }: Scene): void {
  for (const { machine, options } of findMembers(cluster, names)) {
    const target = name === 'chunkBytes' ? machine : options;
    assert.ok(name in target, `there is no option ${name}`);
    Reflect.set(target, name, JSON.parse(value));
  }
}

/** The commands that are permitted before the members start. */
export const PREPARATIONS: Record<string, Command> = { log: image, option };

export const COMMANDS: Record<string, Command> = {
  option,

  // Time
  draw: one(({ draws }, { words }) => draws.push(...words.map(Number))),
  advance: ({ cluster, words: [ms, ...names] }) =>
    cluster.advance(Number(ms), findMembers(cluster, names)),
  pause: one((member, { cluster, words }) => cluster.pause(member, Number(words[0]))),
  run: ({ cluster, words }) => cluster.run(Number(words[0])),
  settle: ({ cluster }) => cluster.settle(),
  campaign: each((member, { cluster }) => cluster.campaign(member)),
  elect: each(async (member, { cluster, see }) => {
    await cluster.elect(member);
    see(describeMember(cluster, member, ['role', 'term']));
  }),
  'begin-turn': ({ cluster }) => (cluster.isTurnHeld = true),
  'end-turn': ({ cluster }) => (cluster.isTurnHeld = false),

  // Messages
  deliver: (scene) => (scene.words.length > 0 ? deliver(scene) : scene.cluster.deliverAll()),
  exchange({ cluster, words }) {
    const matches = selector(cluster, words);
    return cluster.deliverAll((message) =>
      matches({ ...message, ...message.call, isReply: false }),
    );
  },
  drop({ cluster, words }) {
    for (const message of select(cluster, words)) cluster.network.drop(message);
  },
  duplicate: eachMessage((message, { network }) => network.duplicate(message)),
  // In a snapshot chunk, the last byte belongs to the data.
  damage: eachMessage(({ bytes }) => (bytes[bytes.length - 1]! ^= 1)),
  cut({ cluster, words }) {
    for (const [from, to] of words.map((word) => word.split('->'))) {
      cluster.network.cut(cluster.member(from), cluster.member(to));
    }
  },
  isolate: each((member, { cluster }) => cluster.isolate(member)),
  heal: ({ cluster }) => cluster.network.heal(),

  // Machines
  crash: each((member, { cluster, settings }) =>
    cluster.crash(member, Number(settings.get('written'))),
  ),
  restart: each((member, { cluster }) => cluster.restart(member)),
  image,
  'hold-saves': each(({ disk }) => (disk.isHolding = true)),
  'complete-saves': one(({ disk }, { words }) => disk.complete(Number(words[0] ?? 1))),
  'release-saves': each(({ disk }) => {
    disk.isHolding = false;
    disk.complete();
  }),
  'hold-apply': each(({ machine }) => (machine.applying.isHeld = true)),
  'release-apply': each(({ machine }) => machine.applying.release()),
  'hold-chunks': each(({ machine }) => (machine.receiving.isHeld = true)),
  'release-chunks': each(({ machine }) => machine.receiving.release()),
  watch: each(({ machine }) => (machine.isWatched = true)),
  'break-snapshots': each(({ machine }) => (machine.isUnreadable = true)),
  'damage-machine': each(({ machine, up }) => {
    machine.isUnreadable = true;
    up.requestSnapshot();
  }),
  wipe: each((member) => {
    member.drawLog([]);
    member.disk.snapshot = { index: 0, term: 0, configuration: { voters: [], learners: [] } };
    member.machine.durable = EMPTY_STATE;
  }),
  'lose-entries': one(({ disk }, { words }) => disk.entries.splice(-Number(words[0]))),
  'snapshot-disk': each((member) => member.takeDiskSnapshot()),
  async 'roll-back'({ cluster, words }) {
    const members = findMembers(cluster, words);
    for (const member of members) {
      cluster.crash(member);
      member.rollBack();
    }
    await cluster.start(members);
  },
  rewind: one((member, { words }) => member.rewind(Number(words[0]))),
  compact: each((member, { cluster }) => cluster.compact(member)),
  'forgive-broken-invariants': ({ cluster }) => (cluster.isForgiving = true),

  // Clients
  /** The reply has the index of the entry. Only the state machine shows whether it is committed. */
  propose: one((member, scene) => {
    for (const payload of scene.words) {
      const { client, deadline } = addClient(scene, member, payload);
      member.up.propose(Buffer.from(payload), deadline, (outcome) => {
        let reply: string = outcome.kind;
        if (outcome.kind === 'appended') reply += ` ${outcome.index}@${outcome.term}`;
        if (outcome.kind === 'refused') reply += `, ${outcome.error.message}`;
        client.reply = client.reply === 'waiting' ? reply : `${client.reply}, and then ${reply}`;
      });
    }
  }),
  /** Requests an index, waits until it is applied, and then reads the state machine. */
  read: one((member, scene) => {
    const { cluster, words } = scene;
    const { client, deadline } = addClient(scene, member, words.join());
    const raft = cluster.raft(member.name);
    const { highestCommit } = cluster.invariants;
    member.up.readIndex(deadline, (index) => {
      client.reply = index === null ? 'failed' : `waits until ${index} is applied`;
      if (index === null) return;
      cluster.invariants.onRead(member, index, highestCommit);
      raft.spawn(async () => {
        while (raft.lastApplied < index && !raft.stopped) await raft.applied.wait();
        if (!raft.stopped) client.reply = `read at ${index}: ${describeApplied(member)}`;
      });
    });
  }),
  transfer: one((member, scene) => {
    const [target = ''] = scene.words;
    const { client } = addClient(scene, member, `${member.name} to ${target}`);
    member.up.transferLeadership(scene.cluster.member(target).id).then(
      () => (client.reply = 'done'),
      ({ message }: Error) => (client.reply = `failed, ${message}`),
    );
  }),

  // Membership
  change: one((member, scene) => {
    const [what = '', subject] = scene.words;
    assert.match(what, /^(add|learn|promote|remove)$/);
    const { id } = scene.cluster.member(subject);
    const { voters, learners } = member.up.status.configuration;
    const update = (ids: readonly bigint[], isIn: boolean) =>
      selectIds(scene, (other) => (other === id ? isIn : ids.includes(other)));
    change(scene, member, `${what} ${subject}`, `${what}:${subject}`, {
      voters: what === 'learn' ? voters : update(voters, what !== 'remove'),
      learners: update(learners, what === 'learn'),
    });
  }),
  voters: one((member, scene) => {
    const { voters: outgoingVoters, learners } = member.up.status.configuration;
    const voters = selectIds(scene, (id) => scene.words.includes(scene.cluster.formatId(id)));
    const members = [...outgoingVoters, ...learners];
    change(scene, member, 'change the voters', `voters:${scene.words.join()}`, {
      voters,
      learners: selectIds(scene, (id) => members.includes(id) && !voters.includes(id)),
      outgoingVoters,
    });
  }),

  // Output
  show({ cluster, words, see }) {
    const names = words.filter((word) => cluster.all.some(({ name }) => name === word));
    const fields = words.filter((word) => !names.includes(word));
    if (fields.length === 0) fields.push('role', 'term', 'commit', 'applied');
    for (const member of findMembers(cluster, names)) see(describeMember(cluster, member, fields));
  },
  log: each(({ name, raft }, { see }) => {
    const log = raft?.log;
    const drawn = log && describeLog(log.marker, log.between(log.firstIndex, log.lastIndex));
    see(`${name}: ${drawn ?? 'down'}`);
  }),
  disk: each(({ name, disk: { hardState, snapshot, entries, pending } }, { cluster, see }) => {
    const vote = cluster.formatId(hardState.votedFor);
    see(
      `${name}: term=${hardState.currentTerm} vote=${vote} log ${describeLog(snapshot, entries)}`,
    );
    for (const { label } of pending) see(`  waits: ${label}`);
  }),
  applied: each((member, { see }) => see(`${member.name}: ${describeApplied(member)}`)),
  progress: each(({ name }, { cluster, see }) => {
    for (const [id, peer] of cluster.raft(name).progress) {
      const numbers = `match=${peer.matchIndex} next=${peer.nextIndex} inflight=${peer.inflight}`;
      const left = peer.removal === null ? '' : ' left';
      see(`${name} of ${cluster.formatId(id)}: ${peer.mode} ${numbers}${left}`);
    }
  }),
  messages: ({ cluster, words, see }) =>
    see(select(cluster, words).map(describeMessage).join('\n') || 'no messages'),
  sent: ({ cluster, words, see }) =>
    see(`${words.join(' ')}: ${cluster.network.sent.filter(selector(cluster, words)).length} sent`),
  outcomes({ cluster, words, see }) {
    for (const { name, reply } of cluster.clients) {
      if (words.length === 0 || words.includes(name.split(' ')[0]!)) see(`${name}: ${reply}`);
    }
  },
};

const deliver = eachMessage((message, cluster) => cluster.deliver(message));

function describeApplied({ applied }: Member): string {
  return applied.join(' ') || 'nothing';
}

function addClient({ cluster, settings }: Scene, member: Member, name: string) {
  const client = { name, member, reply: 'waiting' };
  cluster.clients.push(client);
  return { client, deadline: member.clock.now() + Number(settings.get('timeout') ?? TIMEOUT_MS) };
}

/** In ascending order. */
function selectIds({ cluster }: Scene, isSelected: (id: bigint) => boolean): bigint[] {
  return cluster.all.map(({ id }) => id).filter(isSelected);
}

/** Requests a change from a member, which may not be the leader. Shows the reason of a refusal. */
function change(scene: Scene, { name }: Member, what: string, payload: string, to: Configuration) {
  const outcome = changeConfiguration(scene.cluster.raft(name), to, Buffer.from(payload));
  if (typeof outcome === 'string') scene.see(`${name}: does not ${what}, ${outcome}`);
}
