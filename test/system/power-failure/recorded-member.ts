// The recording starts this file as `recorded-member.js server --name=...`. It runs the daemon, and
// writes each promise into $MARKS_FILE right before the message with the promise is sent.
import { openSync, promises, readdirSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { serialize } from 'node:v8';
import { ClassicLevel } from 'classic-level';
import { main } from '../../../src/cli/main.js';
import { Member } from '../../../src/member/member.js';
import type { AppendEntriesArgs } from '../../../src/raft/messages.js';
import type { Transport } from '../../../src/raft/ports.js';
import type { Disk } from '../../../src/storage/disk.js';
import type { EntryId, Mark } from './promises.js';

const marks = openSync(process.env['MARKS_FILE'] ?? '', 'a');
const mark = (made: Mark): void => void writeSync(marks, serialize(made));

function markTerm(message: { term: number } | null, votedFor: bigint | null = null): void {
  if (message) mark({ type: 'term', term: message.term, votedFor });
}

/** With small buffers LevelDB creates new logs and tables often, not every 16 MiB. */
const openLevel = Reflect.get(ClassicLevel.prototype, '_open') as (
  this: ClassicLevel,
  options: object,
) => Promise<void>;
Reflect.set(ClassicLevel.prototype, '_open', function open(this: ClassicLevel, options: object) {
  if (process.env['DROPS_LOGS'] && !Reflect.get(options, 'createIfMissing')) dropLogs(this);
  return openLevel.call(this, { ...options, writeBufferSize: 64 * 1024, maxFileSize: 1024 * 1024 });
});

/** LevelDB treats a write-ahead log that it cannot read like an empty one. */
function dropLogs({ location }: ClassicLevel): void {
  for (const name of readdirSync(location).filter((file) => file.endsWith('.log'))) {
    rmSync(join(location, name));
    writeFileSync(join(location, name), '');
  }
}

if (process.env['LACKS_LINKS']) {
  promises.link = () => Promise.reject(new Error('EPERM: operation not permitted, link'));
  syncBuiltinESMExports();
}

const startMember = Member.start.bind(Member);
Member.start = async (given, ports) => {
  // The log moves to its other database at each compaction, not only after some MiB.
  const options = { ...given, tuning: { ...given.tuning, minFreedLogBytes: 1 } };
  mark({ type: 'start', options });
  markFiles(ports.disk);
  markCandidacies(ports.transport);
  const member = await startMember(options, ports);
  markPublication(member);
  markReplies(member);
  markAcknowledgements(member);
  return member;
};

/** Records changes of the files beside the databases. */
function markFiles(disk: Disk): void {
  const writeFile = disk.writeFile.bind(disk);
  disk.writeFile = async (file, content) => {
    mark({ type: 'replacing', file, content });
    await writeFile(file, content);
    mark({ type: 'replaced', file, content });
  };
}

/** A candidate has voted for itself. */
function markCandidacies(transport: Transport): void {
  const requestVote = transport.requestVote.bind(transport);
  transport.requestVote = (peer, request) => {
    if (!request.preVote) markTerm(request, request.candidateId);
    return requestVote(peer, request);
  };
}

function markPublication({ identity }: Member): void {
  const record = identity.record.bind(identity);
  identity.record = async () => {
    await record();
    mark({ type: 'publishing', incarnation: identity.incarnation.number });
  };
}

function markReplies({ peerHandler }: Member): void {
  const requestVote = peerHandler.requestVote.bind(peerHandler);
  const appendEntries = peerHandler.appendEntries.bind(peerHandler);
  const installSnapshot = peerHandler.installSnapshot.bind(peerHandler);
  peerHandler.requestVote = async (request) => {
    const reply = await requestVote(request);
    markTerm(reply, reply?.voteGranted && !request.preVote ? request.candidateId : null);
    return reply;
  };
  peerHandler.appendEntries = async (request) => {
    const entries = entriesOf(request);
    if (entries.length > 1) mark({ type: 'received', entries });
    const reply = await appendEntries(request);
    markTerm(reply);
    if (reply?.success) mark({ type: 'stored', entries });
    return reply;
  };
  peerHandler.installSnapshot = async (request) => {
    const reply = await installSnapshot(request);
    markTerm(reply);
    const { index, term } = request.snapshot;
    if (reply?.installed) mark({ type: 'stored', entries: [[index, term]] });
    return reply;
  };
}

function entriesOf({ prevLogIndex, prevLogTerm, entries }: AppendEntriesArgs): EntryId[] {
  return [[prevLogIndex, prevLogTerm], ...entries.map(({ index, term }) => [index, term] as const)];
}

/**
 * A write is acknowledged in the same turn of the event loop in which its entry is applied, so it
 * is the last applied entry.
 */
function markAcknowledgements(member: Member): void {
  const { proposer, applier } = Member.inspect(member);
  const propose = proposer.propose.bind(proposer);
  proposer.propose = (kind, request, call, done, decoded) => {
    const acknowledge: typeof done = (error, result) => {
      const { appliedIndex, appliedTerm } = applier.kv;
      if (error === null) mark({ type: 'stored', entries: [[appliedIndex, appliedTerm]] });
      done(error, result);
    };
    propose(kind, request, call, acknowledge, decoded);
  };
}

await main(process.argv.slice(2));
