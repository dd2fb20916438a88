import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LimitedLog, silentLogger } from '../../../src/lib/logger.js';
import type { Stay } from '../../../src/lifecycle/decision.js';
import { PeerAddresses } from '../../../src/lifecycle/peer-addresses.js';
import type { Member } from '../../../src/member/member.js';
import type { PeerAddress } from '../../../src/raft/ports.js';

/* The members 1 and 2 run at the addresses a and b. Their clones run at x and y. */

const at = (id: bigint, url: string): PeerAddress => ({ id, peerURLs: [url] });

/** Starts the clone of member 1. It has a leader. */
function startClone(addedInLog: PeerAddress[] = []) {
  let members = [at(1n, 'a'), at(2n, 'b')];
  const updatedIds: bigint[] = [];
  const peerAddresses = () => [...members.slice(1), ...addedInLog];
  const record = (peer: PeerAddress): void => {
    members = members.map((listed) => (listed.id === peer.id ? peer : listed));
    addresses.listed = peerAddresses();
  };
  const change = async ({ id, peerURLs }: PeerAddress) => {
    updatedIds.push(id);
    record({ id, peerURLs });
  };
  const member = {
    memberId: 1n,
    members: () => members,
    knownMembers: { list: () => members, peerAddresses },
    kv: () => ({ removedMembers: new Set() }),
    consensus: { leaderId: 1n },
    membership: { change },
  } as unknown as Member;
  const addresses = new PeerAddresses(member, at(1n, 'x'), () => {});
  const log = new LimitedLog(silentLogger, () => 0);
  const discover = (...peers: PeerAddress[]) =>
    addresses.reconnect({ peers, isConfirmed: false } as unknown as Stay, silentLogger, log);
  const calledUrls = () => addresses.current.flatMap(({ peerURLs }) => peerURLs);
  return { addresses, updatedIds, record, discover, calledUrls };
}

test('a clone waits to discover a member whose addition is only in its log', async () => {
  const { addresses, updatedIds, discover, calledUrls } = startClone([at(3n, 'c')]);
  await discover(at(2n, 'y'));
  assert.deepEqual(addresses.missing, [3n]);
  assert.deepEqual(calledUrls(), ['y']);
  assert.deepEqual(updatedIds, []);
});

test('a clone does not call a member whose addition it receives after its start', async () => {
  const { addresses, discover, calledUrls } = startClone();
  await discover(at(2n, 'y'));
  addresses.listed = [...addresses.listed, at(3n, 'c')];
  assert.deepEqual(calledUrls(), ['y']);
});

test('a clone uses its member list only when that has new addresses for all peers', () => {
  const { addresses, record, calledUrls } = startClone();
  record(at(1n, 'x'));
  addresses.useMemberList();
  assert.deepEqual(calledUrls(), []);

  record(at(2n, 'y'));
  addresses.useMemberList();
  assert.deepEqual(calledUrls(), ['y']);
});

test('a clone records the new addresses of its peers before its own', async () => {
  const { updatedIds, discover } = startClone();
  await discover(at(2n, 'y'));
  assert.deepEqual(updatedIds, [2n, 1n]);
});
