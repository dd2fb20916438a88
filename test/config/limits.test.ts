import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../src/config/config.js';
import { MOST_REQUEST_BYTES } from '../../src/config/groups/clients.js';
import { CommandKind, encodeCommand } from '../../src/kv/commands.js';
import { makeEntry } from '../../src/raft/entry-codec.js';
import { defaultRaftOptions } from '../../src/raft/options.js';
import { encodeArgs, MAX_MESSAGE_BYTES } from '../../src/transport/messages.js';

test('accepts the values of etcd for --max-request-bytes, and warns about large ones', async () => {
  for (const [given, expected, warning] of [
    [0, 0, null],
    [1, 1, null],
    [20_000_000, 20_000_000, /requests above 10 MiB delay all other requests/],
    [4_294_967_296, MOST_REQUEST_BYTES, /requests above 62914560 bytes are always rejected/],
  ] as const) {
    const args = [`--max-request-bytes=${given}`];
    const { config, warnings } = await loadConfig({
      args,
      environment: {},
      stderrIsTerminal: false,
    });
    assert.equal(config.maxRequestBytes, expected);
    assert.match(warnings.join(), warning ?? /^$/);
  }
});

test('the largest write fits into one message between members, also together with others', () => {
  const payload = encodeCommand(CommandKind.put, 1, 1, Buffer.alloc(MOST_REQUEST_BYTES));
  const before = encodeCommand(
    CommandKind.put,
    1,
    1,
    Buffer.alloc(defaultRaftOptions.maxAppendBytes),
  );
  const entries = [makeEntry(1, 1, before), makeEntry(1, 2, payload)];
  const args = {
    term: 1,
    leaderId: 1n,
    prevLogIndex: 0,
    prevLogTerm: 0,
    entries,
    leaderCommit: 0,
    round: 0,
    replicatedIndex: 0,
  };
  assert.ok(encodeArgs('appendEntries', args, 1).length <= MAX_MESSAGE_BYTES);
  const forwarded = { term: 1, originId: 1n, proposals: [before, payload] };
  assert.ok(encodeArgs('forwardProposals', forwarded, 1).length <= MAX_MESSAGE_BYTES);
});
