import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  deriveClusterId,
  deriveMemberId,
  identifyCluster,
} from '../../../src/config/initial-cluster.js';

test('computes member ids from peer URLs and token like etcd 3.4.23', () => {
  assert.equal(deriveMemberId(['http://127.0.0.1:24380'], 'etcd-cluster'), 13049071153751544597n);
  assert.equal(deriveClusterId([13049071153751544597n]), 6001611773266757492n);
  // The ids that etcd has had for years with its default flags.
  assert.equal(
    deriveMemberId(['http://localhost:2380'], 'etcd-cluster').toString(16),
    '8e9e05c52164694d',
  );
  assert.equal(deriveClusterId([0x8e9e05c52164694dn]).toString(16), 'cdf818194e3a8c32');
});

test('the order of members and URLs does not change the ids', () => {
  assert.equal(
    deriveMemberId(['http://b:1', 'http://a:1'], 't'),
    deriveMemberId(['http://a:1', 'http://b:1'], 't'),
  );
  const one = { name: 'one', peerURLs: ['http://a:1'] };
  const two = { name: 'two', peerURLs: ['http://b:1'] };
  assert.deepEqual(identifyCluster([one, two], 't'), identifyCluster([two, one], 't'));
});

test('a different token gives different ids', () => {
  assert.notEqual(deriveMemberId(['http://a:1'], 't1'), deriveMemberId(['http://a:1'], 't2'));
});
