import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ForwardedResponse } from '../../../src/raft/messages.js';
import { decodeReply } from '../../../src/transport/messages.js';
import { RaftCluster } from './support/cluster.js';

type Response = ForwardedResponse['response'];

const REQUEST = {
  case: 'leaseTimes',
  value: { leases: [{ id: 7n, isRenewal: true, authVersion: 3 }] },
} as const;

function response(ttlSeconds: number): Response {
  return { case: 'leaseTimes', value: { ttlSeconds: [ttlSeconds] } };
}

async function clusterLedByN1(): Promise<RaftCluster> {
  const cluster = new RaftCluster(['n1', 'n2', 'n3']);
  await cluster.start();
  await cluster.elect(cluster.member('n1'));
  await cluster.deliverAll();
  return cluster;
}

/** Sends a request from `name`. The list holds the response once it has arrived. */
function forward(cluster: RaftCluster, name: string): Response[] {
  const responses: Response[] = [];
  void cluster
    .member(name)
    .up.forwardRequest(REQUEST)
    .then((received) => responses.push(received));
  return responses;
}

test('the leader answers the request of a follower', async () => {
  const cluster = await clusterLedByN1();
  cluster.member('n1').onForwardedRequest = async (request) => {
    assert.deepEqual(request, REQUEST);
    return response(5);
  };
  cluster.member('n3').onForwardedRequest = async () => assert.fail('n3 is not the leader');
  const responses = forward(cluster, 'n2');
  await cluster.deliverAll();
  assert.deepEqual(responses, [response(5)]);
});

test('there is no response when the leader has none, when this member is the leader, or when it has stopped', async () => {
  const cluster = await clusterLedByN1();
  const responses = [forward(cluster, 'n2'), forward(cluster, 'n1')];
  await cluster.deliverAll();
  cluster.member('n2').up.halt();
  responses.push(forward(cluster, 'n2'));
  await cluster.deliverAll();
  assert.deepEqual(responses, [[undefined], [undefined], [undefined]]);
});

/** The responses that were sent. A follower does not wait for them beyond the end of its term. */
function sentResponses({ network }: RaftCluster): Response[] {
  return network.sent
    .filter(({ rpc, isReply }) => rpc === 'forwardRequest' && isReply)
    .map(({ bytes }) => decodeReply('forwardRequest', bytes).response);
}

test('a request of an earlier term gets no response, even if its receiver is leader again', async (t) => {
  const cluster = await clusterLedByN1();
  const handler = t.mock.fn(async () => response(5));
  cluster.member('n1').onForwardedRequest = handler;
  const responses = forward(cluster, 'n2');
  await cluster.drain();
  const request = cluster.network.messages.find(({ rpc }) => rpc === 'forwardRequest');
  assert.ok(request);
  await cluster.deliverAll((message) => message !== request);
  await cluster.elect(cluster.member('n3'));
  await cluster.deliverAll((message) => message !== request);
  await cluster.elect(cluster.member('n1'));
  await cluster.deliverAll();
  assert.deepEqual(responses, [undefined]);
  assert.deepEqual(sentResponses(cluster), [undefined]);
  assert.equal(handler.mock.callCount(), 0);
});

test('a response that was computed while leadership was lost is not sent', async () => {
  const cluster = await clusterLedByN1();
  let respond: (response: Response) => void = () => {};
  cluster.member('n1').onForwardedRequest = () => new Promise((resolve) => (respond = resolve));
  const responses = forward(cluster, 'n2');
  await cluster.deliverAll();
  assert.deepEqual(responses, []);
  await cluster.elect(cluster.member('n3'));
  await cluster.deliverAll();
  respond(response(5));
  await cluster.drain();
  await cluster.deliverAll();
  assert.deepEqual(responses, [undefined]);
  assert.deepEqual(sentResponses(cluster), [undefined]);
});
