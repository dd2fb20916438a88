import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { until } from '../../support/until.js';
import { type Method, methods } from '../../support/wire/etcd-messages.js';
import type { Decoded, Fields } from '../../support/wire/protobuf.js';
import {
  callOnce,
  Cluster,
  freePlace,
  type MemberProcess,
  peerUrlOf,
  TEST_TIMEOUT_MS,
} from './harness.js';

/*
 * As in etcd, the options for a first start do not matter to a member with data. Without data, a
 * member of a running cluster needs --initial-cluster-state existing.
 */

const options = { timeout: TEST_TIMEOUT_MS };
let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start({ program: 'raftkv', members: 3 });
});

after(() => cluster?.destroy());

async function idOf({ clientPort }: MemberProcess): Promise<bigint> {
  const { header } = await callOnce(clientPort, methods.status, {});
  return (header as Decoded)['member_id'] as bigint;
}

test(
  'a member with data starts with any options for a first start, and logs the differences',
  options,
  async () => {
    const member = cluster.member('m2');
    const id = await idOf(member);
    const starts: readonly (readonly [args: readonly string[], logged: readonly string[]])[] = [
      [
        [
          '--initial-cluster=x=http://127.0.0.1:1',
          '--initial-cluster-token=another',
          '--name=renamed',
          '--initial-advertise-peer-urls=http://127.0.0.1:2',
        ],
        [
          '"http://127.0.0.1:1"',
          '"--initial-cluster-token"',
          '"formerName":"m2","name":"renamed"',
          '"--initial-advertise-peer-urls","given":"http://127.0.0.1:2"',
        ],
      ],
      [['--initial-cluster=m1,m2'], ['expected name=http']],
      [['--discovery-srv=cluster.invalid'], ['"--discovery-srv","given":"cluster.invalid"']],
    ];
    for (const [args, logged] of starts) {
      await member.terminate();
      // The two options exclude each other.
      const isDiscovered = args[0]!.startsWith('--discovery-srv');
      const usual = member.args;
      if (isDiscovered) member.args = usual.toSpliced(usual.indexOf('--initial-cluster'), 2);
      member.start(args);
      member.args = usual;
      await cluster.memberReady(member);
      assert.equal(await idOf(member), id);
      for (const text of logged) {
        await member.until(`logs ${text}`, () => member.log.includes(text));
      }
    }
  },
);

test(
  'a member without data that joins a running cluster as if it were new explains what to do',
  options,
  async () => {
    const [first, , replaced] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    const ID = await idOf(replaced);
    await replaced.kill();
    rmSync(replaced.dataDir, { recursive: true });
    // The leader rejects changes until it is connected to all members.
    const change = (method: Method, fields: Fields) =>
      until(`${method.path} succeeds`, () =>
        callOnce(first.clientPort, method, fields).then(
          () => true,
          (error: Error) => {
            if (/unhealthy cluster|not enough started members/.test(error.message)) return false;
            throw error;
          },
        ),
      );
    await change(methods.memberRemove, { ID });
    const peerURLs = [replaced.args[replaced.args.indexOf('--listen-peer-urls') + 1] as string];
    await change(methods.memberAdd, { peerURLs });
    replaced.start();
    assert.equal(await replaced.ended(), 1);
    assert.match(
      replaced.log,
      /was added to cluster \w+, which is already running; start this member .*-state existing/,
    );
    replaced.start(['--initial-cluster-state=existing']);
    await cluster.memberReady(replaced);

    const place = await freePlace('m4');
    const { members } = (await callOnce(first.clientPort, methods.memberList, {})) as {
      members: Decoded[];
    };
    const stranger = cluster.prepareMember(place, [
      ...members,
      { ID: 4n, peerURLs: [peerUrlOf(place)] },
    ]);
    stranger.start(['--initial-cluster-state=new']);
    assert.equal(await stranger.ended(), 1);
    assert.match(
      stranger.log,
      /already run in cluster .* `raftkv member add` and start it with .*-state existing/,
    );
  },
);
