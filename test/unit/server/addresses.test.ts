import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseUrl } from '../../../src/config/urls.js';
import { discoverAddresses, ownAddress } from '../../../src/server/addresses.js';

const DNS: Readonly<Record<string, string[]>> = {
  peers: ['10.0.0.1', 'fd00::1', '10.0.0.2'],
  six: ['fd00::6'],
};
const resolver = { addresses: async (host: string) => DNS[host] ?? assert.fail('no such name') };

async function discover(own: string, ...entries: string[]): Promise<string[]> {
  const { signal } = new AbortController();
  const found = await discoverAddresses(async () => entries, parseUrl('', own), signal, resolver);
  return found.map(({ name, url }) => `${name} ${url}`);
}

test('uses all addresses of a name that are in the address family on which the replica listens', async () => {
  assert.deepEqual(await discover('https://0.0.0.0:1', 'peers:2380', 'six:2380'), [
    'peers https://10.0.0.1:2380',
    'peers https://10.0.0.2:2380',
    'six https://[fd00::6]:2380',
  ]);
  assert.deepEqual(await discover('http://[::]:1', 'peers:2380'), ['peers http://[fd00::1]:2380']);
});

test('a name without an address still stands for a replica', async () => {
  assert.deepEqual(await discover('http://0.0.0.0:1', 'late:2380'), ['late http://late:2380']);
});

test('a slow name does not delay the others, and its answer counts in the next round', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const answers: ((addresses: string[]) => void)[] = [];
  const { addresses } = resolver;
  t.mock.method(resolver, 'addresses', (host: string) =>
    host === 'slow' ? new Promise((answer) => answers.push(answer)) : addresses(host),
  );
  const round = async () => {
    const found = discover('http://0.0.0.0:1', 'slow:2380', 'six:2380');
    await new Promise(setImmediate);
    t.mock.timers.tick(1_000);
    return found;
  };
  assert.deepEqual(await round(), ['slow http://slow:2380', 'six http://[fd00::6]:2380']);
  answers[0]?.(['10.0.0.3']);
  assert.deepEqual(await round(), ['slow http://10.0.0.3:2380', 'six http://[fd00::6]:2380']);
});

test('a malformed address is an error', async () => {
  await assert.rejects(discover('http://0.0.0.0:1', 'peers'), /expected host:port/);
});

test('a replica advertises the address from which it reaches the others', async () => {
  assert.equal(await ownAddress([parseUrl('', 'http://127.0.0.1:2380')]), '127.0.0.1');
});

test('a replica advertises no loopback address while other names have no address yet', async () => {
  const replicas = ['http://127.0.1.1:2380', 'http://late:2380'].map((url) => parseUrl('', url));
  assert.doesNotMatch(String(await ownAddress(replicas)), /^127\./);
});
