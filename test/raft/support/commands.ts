import { changeConfiguration } from '../../../src/raft/membership.js';
import type { Configuration, MemberId, Term } from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import { defaultRaftOptions, type RaftOptions } from '../../../src/raft/options.js';
import type { Raft } from '../../../src/raft/raft.js';
import { ProposalClient, ReadClient, TransferClient } from './clients.js';
import type { Cluster } from './cluster.js';
import { describeMember, describeMessage, describeProgress, drawLog } from './describe.js';
import type { Member } from './member.js';
import { parseSelector } from './selector.js';

/** The arguments of a command, and the function that adds to its output. */
interface Scene {
  readonly cluster: Cluster;
  readonly words: readonly string[];
  readonly see: (line: string) => void;
}

export type Command = (scene: Scene) => void | Promise<void>;

/** Timeout of client requests, unless the script contains `timeout=MS`. */
const TIMEOUT_MS = 60_000;

/** Commands that are permitted before the members start. */
export const drawing: { readonly [name: string]: Command } = {
  log({ cluster, words }) {
    const [name = '', ...rest] = words;
    const member = cluster.member(name);
    const terms = rest.filter((word) => /^\d+$/.test(word)).map(Number);
    const [index = 0, term = 0] = (valueOf(rest, 'snapshot') ?? '0@0').split('@').map(Number);
    cluster.drawLog(member, terms, { index, term });
    const currentTerm: Term = Number(valueOf(rest, 'term') ?? member.disk.hardState.currentTerm);
    const vote = valueOf(rest, 'vote');
    member.disk.hardState = {
      currentTerm,
      votedFor: vote === undefined ? null : cluster.member(vote).id,
    };
  },
  option({ cluster, words }) {
    const [name = '', value = '', ...names] = words;
    if (name !== 'chunkBytes' && !(name in defaultRaftOptions)) {
      throw new Error(`there is no option ${name}`);
    }
    for (const member of membersOf(cluster, names)) {
      if (name === 'chunkBytes') {
        member.volume.chunkBytes = Number(value);
      } else {
        Object.assign(cluster.optionsOf(member), {
          [name as keyof RaftOptions]: JSON.parse(value) as unknown,
        });
      }
    }
  },
};

const time: { readonly [name: string]: Command } = {
  draw({ cluster, words }) {
    const [name = '', ...draws] = words;
    cluster.member(name).draws.push(...draws.map(Number));
  },
  async advance({ cluster, words }) {
    const [ms = '', ...names] = words;
    await cluster.advance(Number(ms), membersOf(cluster, names));
  },
  async pause({ cluster, words }) {
    const [name = '', ms = ''] = words;
    await cluster.pause(cluster.member(name), Number(ms));
  },
  async run({ cluster, words }) {
    await cluster.run(Number(words[0]));
  },
  async settle({ cluster }) {
    await cluster.settle();
  },
  async campaign({ cluster, words }) {
    for (const member of membersOf(cluster, words)) await cluster.campaign(member);
  },
  async elect({ cluster, words, see }) {
    for (const member of membersOf(cluster, words)) {
      await cluster.elect(member);
      see(describeMember(cluster, member, ['role', 'term']));
    }
  },
};

const turns: { readonly [name: string]: Command } = {
  'begin-turn'({ cluster }) {
    cluster.isTurnHeld = true;
  },
  async 'end-turn'({ cluster }) {
    cluster.isTurnHeld = false;
    await cluster.drain();
  },
  'forgive-broken-invariants'({ cluster }) {
    cluster.isForgiving = true;
  },
};

const network: { readonly [name: string]: Command } = {
  async deliver({ cluster, words }) {
    if (words.length === 0) return cluster.deliverAll();
    const { matches, pick } = parseSelector(cluster, words);
    const picked = pick(cluster.network.messages.filter(matches));
    if (picked.length === 0) throw new Error('there is no such message to deliver');
    for (const message of picked) await cluster.deliver(message);
  },
  async exchange({ cluster, words }) {
    const { matches } = parseSelector(cluster, words);
    await cluster.deliverAll(({ call, ...message }) => {
      const request = { ...message, call, isReply: false, from: call.from, to: call.to };
      return matches(request);
    });
  },
  async drop({ cluster, words }) {
    const { matches, pick } = parseSelector(cluster, words);
    for (const message of pick(cluster.network.messages.filter(matches))) {
      cluster.network.drop(message);
    }
    await cluster.drain();
  },
  duplicate({ cluster, words }) {
    const { matches, pick } = parseSelector(cluster, words);
    const picked = pick(cluster.network.messages.filter(matches));
    if (picked.length === 0) throw new Error('there is no such message to duplicate');
    for (const message of picked) cluster.network.duplicate(message);
  },
  damage({ cluster, words }) {
    const { matches, pick } = parseSelector(cluster, words);
    const [message] = pick(cluster.network.messages.filter(matches));
    if (!message) throw new Error('there is no such message to damage');
    const position = message.bytes.length - 1; // of the data, in a snapshot chunk
    message.bytes.writeUInt8(message.bytes.readUInt8(position) ^ 1, position);
  },
  async cut({ cluster, words }) {
    for (const word of words) {
      const [from = '', to = ''] = word.split('->');
      cluster.cut(cluster.member(from), cluster.member(to));
    }
    await cluster.drain();
  },
  async isolate({ cluster, words }) {
    for (const member of membersOf(cluster, words)) cluster.isolate(member);
    await cluster.drain();
  },
  heal({ cluster }) {
    cluster.heal();
  },
};

const machines: { readonly [name: string]: Command } = {
  async crash({ cluster, words }) {
    const written = Number(valueOf(words, 'written') ?? 0);
    for (const member of membersOf(cluster, words)) cluster.crash(member, written);
    await cluster.drain();
  },
  async restart({ cluster, words }) {
    for (const member of membersOf(cluster, words)) {
      if (member.node) cluster.crash(member);
      await cluster.start(member);
    }
  },
  'hold-saves'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.disk.isHolding = true;
  },
  async 'complete-saves'({ cluster, words }) {
    const [name = '', count = '1'] = words;
    cluster.member(name).disk.complete(Number(count));
    await cluster.drain();
  },
  async 'release-saves'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) {
      member.disk.isHolding = false;
      member.disk.complete();
    }
    await cluster.drain();
  },
  async 'break-disk'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) {
      member.disk.isBroken = true;
      member.disk.complete();
    }
    await cluster.drain();
  },
  'hold-apply'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.volume.applying.isHeld = true;
  },
  async 'release-apply'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.volume.applying.release();
    await cluster.drain();
  },
  'hold-chunks'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.volume.receiving.isHeld = true;
  },
  async 'release-chunks'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.volume.receiving.release();
    await cluster.drain();
  },
  watch({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.machine!.isWatched = true;
  },
  'break-snapshots'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.volume.isUnreadable = true;
  },
  'damage-machine'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) {
      member.volume.isUnreadable = true;
      member.up.requestSnapshot();
    }
  },
  /** Replaces the disk of a stopped member by a given one. */
  image({ cluster, words, see }) {
    if (cluster.member(words[0] ?? '').node) throw new Error(`${words[0]} is running`);
    return drawing['log']?.({ cluster, words, see });
  },
  /**
   * Replaces the disk of a stopped member by an empty one. The member then starts like a new one.
   */
  wipe({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.wipe();
  },
  'snapshot-disk'({ cluster, words }) {
    for (const member of membersOf(cluster, words)) member.takeDiskSnapshot();
  },
  async 'roll-back'({ cluster, words }) {
    const members = membersOf(cluster, words);
    for (const member of members) if (member.node) cluster.crash(member);
    for (const member of members) member.rollBackDisk();
    for (const member of members) await cluster.start(member);
  },
  rewind({ cluster, words: [name = '', index = ''] }) {
    cluster.member(name).rewind(Number(index));
  },
  /** Removes the last log entries from the disk of a stopped member. */
  'lose-entries'({ cluster, words }) {
    const [name = '', count = '1'] = words;
    cluster.member(name).loseEntries(Number(count));
  },
  async compact({ cluster, words }) {
    for (const member of membersOf(cluster, words)) await cluster.compact(member);
  },
};

const clients: { readonly [name: string]: Command } = {
  async propose({ cluster, words }) {
    const [name = '', ...payloads] = words;
    const timeout = Number(valueOf(words, 'timeout') ?? TIMEOUT_MS);
    for (const payload of payloads.filter((word) => !word.includes('='))) {
      cluster.clients.push(new ProposalClient(payload, cluster.member(name), timeout));
    }
    await cluster.drain();
  },
  async read({ cluster, words }) {
    const [name = '', label = ''] = words;
    const timeout = Number(valueOf(words, 'timeout') ?? TIMEOUT_MS);
    const { highestCommit } = cluster.invariants;
    const onIndex = (index: number): void =>
      cluster.invariants.onRead(cluster.member(name), index, highestCommit);
    cluster.clients.push(new ReadClient(label, cluster.member(name), timeout, onIndex));
    await cluster.drain();
  },
  async transfer({ cluster, words }) {
    const [from = '', target] = words;
    const successor = target === undefined ? null : cluster.member(target);
    cluster.clients.push(new TransferClient(cluster.member(from), successor));
    await cluster.drain();
  },
};

const membership: { readonly [name: string]: Command } = {
  async change({ cluster, words, see }) {
    await change(cluster, words, see);
  },
  async voters({ cluster, words, see }) {
    const [name = '', ...names] = words;
    const outcome = requestVoters(cluster.raft(name), membersOf(cluster, names));
    if (typeof outcome === 'string') see(`${name}: does not change the voters, ${outcome}`);
    await cluster.drain();
  },
};

const looks: { readonly [name: string]: Command } = {
  show({ cluster, words, see }) {
    const names = cluster.all.map((member) => member.name);
    const members = membersOf(
      cluster,
      words.filter((word) => names.includes(word)),
    );
    const aspects = words.filter((word) => !names.includes(word));
    for (const member of members) see(describeMember(cluster, member, aspects));
  },
  log({ cluster, words, see }) {
    for (const member of membersOf(cluster, words)) {
      if (!member.node) {
        see(`${member.name}: down`);
        continue;
      }
      const { log } = RaftNode.inspect(member.up);
      const terms = log.between(log.firstIndex, log.lastIndex).map((entry) => entry.term);
      see(`${member.name}: ${drawLog({ marker: log.marker, terms })}`);
    }
  },
  disk({ cluster, words, see }) {
    for (const { name, disk } of membersOf(cluster, words)) {
      const { hardState, snapshot, entries, pending } = disk;
      const drawn = drawLog({ marker: snapshot, terms: entries.map((entry) => entry.term) });
      const { currentTerm, votedFor } = hardState;
      see(`${name}: term=${currentTerm} vote=${cluster.nameOf(votedFor)} log ${drawn}`);
      for (const label of pending) see(`  waits: ${label}`);
    }
  },
  applied({ cluster, words, see }) {
    for (const { name, applied } of membersOf(cluster, words)) {
      see(`${name}: ${applied.join(' ') || 'nothing'}`);
    }
  },
  progress({ cluster, words, see }) {
    for (const member of membersOf(cluster, words)) {
      for (const line of describeProgress(cluster, member)) see(line);
    }
  },
  messages({ cluster, words, see }) {
    const { matches } = parseSelector(cluster, words);
    const lines = cluster.network.messages.filter(matches).map(describeMessage);
    for (const line of lines.length > 0 ? lines : ['no messages']) see(line);
  },
  sent({ cluster, words, see }) {
    const { matches } = parseSelector(cluster, words);
    see(`${words.join(' ')}: ${cluster.sent.filter(matches).length} sent`);
  },
  outcomes({ cluster, words, see }) {
    for (const { line } of cluster.clients) {
      if (
        words.length === 0 ||
        words.some((word) => line.startsWith(`${word}:`) || line.startsWith(`${word} `))
      ) {
        see(line);
      }
    }
  },
};

export const commands: { readonly [name: string]: Command } = {
  ...time,
  ...turns,
  ...network,
  ...machines,
  ...clients,
  ...membership,
  ...looks,
};

/** The named members, or all. */
function membersOf(cluster: Cluster, words: readonly string[]): Member[] {
  const names = words.filter((word) => !word.includes('='));
  return names.length > 0 ? names.map((name) => cluster.member(name)) : cluster.all;
}

function valueOf(words: readonly string[], name: string): string | undefined {
  return words.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** `add` adds a voter, `learn` a learner. Shows the reason if the leader rejects the change. */
async function change(
  cluster: Cluster,
  words: readonly string[],
  see: (line: string) => void,
): Promise<void> {
  const [name = '', what = '', subject = ''] = words;
  const raft = RaftNode.inspect(cluster.member(name).up);
  const outcome = requestChange(raft, what, cluster.member(subject));
  if (typeof outcome === 'string') see(`${name}: does not ${what} ${subject}, ${outcome}`);
  await cluster.drain();
}

/** Requests a membership change from a member, which may not be the leader. */
function requestChange(
  raft: Raft,
  what: string,
  { id, name }: Member,
): ReturnType<typeof changeConfiguration> {
  return changeConfiguration(
    raft,
    changed(raft.configuration, what, id),
    Buffer.from(`${what}:${name}`),
  );
}

/** Begins a joint change. The other members of the configuration become learners. */
function requestVoters(
  raft: Raft,
  members: readonly Member[],
): ReturnType<typeof changeConfiguration> {
  const { voters: outgoingVoters, learners } = raft.configuration;
  const voters = members.map(({ id }) => id).sort(ascending);
  const others = [...outgoingVoters, ...learners].filter((id) => !voters.includes(id));
  return changeConfiguration(
    raft,
    { voters, learners: others.sort(ascending), outgoingVoters },
    Buffer.from(`voters:${members.map(({ name }) => name).join()}`),
  );
}

function ascending(a: MemberId, b: MemberId): number {
  return a < b ? -1 : 1;
}

function changed({ voters, learners }: Configuration, what: string, id: MemberId): Configuration {
  const others = (ids: readonly MemberId[]): MemberId[] => ids.filter((each) => each !== id);
  const one = (ids: readonly MemberId[]): MemberId[] => [...others(ids), id].sort(ascending);
  if (what === 'add' || what === 'promote') {
    return { voters: one(voters), learners: others(learners) };
  }
  if (what === 'learn') return { voters, learners: one(learners) };
  if (what === 'remove') return { voters: others(voters), learners: others(learners) };
  throw new Error(`'${what}' is no change: expected add, learn, promote or remove`);
}
