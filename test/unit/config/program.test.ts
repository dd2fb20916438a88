import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type GivenByProgram, programConfig } from '../../../src/config/config.js';
import { requireBootstrap } from '../../../src/config/server-config.js';
import { loadConfig } from './load.js';

const nameOf = (key: string): string => key;

test('the same options give the same configuration to an embedded node and to the server', async () => {
  const fromFlags = await loadConfig({
    args: [
      '--name=a',
      '--data-dir=/tmp/a',
      '--listen-peer-urls=http://127.0.0.1:1',
      '--initial-advertise-peer-urls=http://127.0.0.1:1',
      '--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2',
      '--heartbeat-interval=20',
      '--election-timeout=200',
      '--shutdown-grace=1500ms',
      '--pre-vote=false',
    ],
    environment: {},
    stderrIsTerminal: false,
  });
  const fromProgram = programConfig(
    {
      name: 'a',
      dataDir: '/tmp/a',
      listenPeerUrls: ['http://127.0.0.1:1'],
      initialAdvertisePeerUrls: ['http://127.0.0.1:1'],
      initialCluster: { a: 'http://127.0.0.1:1', b: 'http://127.0.0.1:2' },
      heartbeatIntervalMs: 20,
      electionTimeoutMs: 200,
      shutdownGraceMs: 1500,
      preVote: false,
    },
    nameOf,
  );
  assert.deepEqual(fromProgram, fromFlags);
});

test('an embedded node needs no ports', () => {
  const { config } = programConfig(
    {
      name: 'a',
      listenPeerUrls: [],
      listenClientUrls: [],
      initialAdvertisePeerUrls: ['http://h:1'],
    },
    nameOf,
  );
  assert.deepEqual(
    [config.listenPeerUrls, config.listenClientUrls, config.advertiseClientUrls],
    [[], [], []],
  );
});

const mistakes: readonly (readonly [GivenByProgram, RegExp])[] = [
  [{ name: 'a b' }, /^name: expected a name without spaces/],
  [
    { listenPeerUrls: ['h:1'] },
    /^listenPeerUrls: expected http:\/\/host:port, found "h:1"; add http:/,
  ],
  [{ initialCluster: { other: 'http://h:1' } }, /^name default is not in initialCluster \(other\)/],
  [{ initialCluster: { default: 'h' } }, /^initialCluster: expected http:\/\/host:port/],
  [
    { initialCluster: { default: 'http://h:1', b: 'http://h:1' } },
    /^initialCluster: default and b have the same URL/,
  ],
  [
    {
      listenPeerUrls: [],
      initialAdvertisePeerUrls: ['http://h:1'],
      initialCluster: { default: 'http://h:1', b: 'http://h:2' },
    },
    /^listenPeerUrls is empty, but the cluster has other members/,
  ],
  [
    { electionTimeoutMs: 300 },
    /^electionTimeoutMs 300 ms is too short for heartbeatIntervalMs 100 ms/,
  ],
  [
    { heartbeatIntervalMs: NaN },
    /^heartbeatIntervalMs: expected a duration such as .*, found "NaN"/,
  ],
  [{ maxRequestBytes: 1.5 }, /^maxRequestBytes: expected a size/],
  [
    { snapshotCount: null },
    /^snapshotCount: expected a string, number, boolean, array or object, found null/,
  ],
];

test('error messages use the option names of the embedded node', () => {
  for (const [given, message] of mistakes) {
    assert.throws(
      () => requireBootstrap(programConfig(given, nameOf).config),
      { code: 'CONFIG_INVALID', message },
      JSON.stringify(given),
    );
  }
});
