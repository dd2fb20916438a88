import assert from 'node:assert/strict';
import { test } from 'node:test';
import { discoverEndpoints } from '../../../src/cli/globals.js';
import { parseServerFlags } from '../../../src/cli/server.js';
import { gatherOptions, resolveOptions } from '../../../src/config/config.js';
import { withDiscovered } from '../../../src/config/discovery-srv.js';
import { requireBootstrap } from '../../../src/config/server-config.js';
import type { Resolver, SrvTarget } from '../../../src/config/srv.js';

/** `h1:2380` for a target. */
function resolverOf(
  records: Readonly<Record<string, readonly string[]>>,
  hosts: Readonly<Record<string, string>> = {},
): Resolver {
  return {
    services: async (name) => {
      const found = records[name];
      if (found === undefined) throw new Error(`querySrv ENOTFOUND ${name}`);
      return found.map((text): SrvTarget => ({
        host: text.replace(/:\d+$/, ''),
        port: Number(/\d+$/.exec(text)?.[0]),
      }));
    },
    addresses: async (host) => {
      if (hosts[host] === undefined) throw new Error(`getaddrinfo ENOTFOUND ${host}`);
      return [hosts[host]];
    },
  };
}

async function discovered(args: readonly string[], resolver: Resolver, hasData = false) {
  const gathered = await gatherOptions(parseServerFlags(['--discovery-srv=e.test', ...args]), {});
  const { given, warnings } = await withDiscovered(gathered, async () => hasData, resolver);
  return { ...resolveOptions({ given, warnings }, false), given };
}

const OWN = ['--name=n1', '--initial-advertise-peer-urls=http://h1:2380'];

test('builds the initial cluster from SRV records and finds the local member by its URL', async () => {
  const resolver = resolverOf({ '_etcd-server._tcp.e.test': ['h1:2380', 'h2:2380', 'h3:2380'] });
  const { given, config } = await discovered(OWN, resolver);
  assert.equal(
    given.get('initial-cluster')?.text,
    'n1=http://h1:2380,0=http://h2:2380,1=http://h3:2380',
  );
  const { members, clusterId, memberId } = requireBootstrap(config);
  assert.equal(members.length, 3);
  // Another member computes the same ids.
  const other = await discovered(
    ['--name=n3', '--initial-advertise-peer-urls=http://h3:2380'],
    resolver,
  );
  assert.equal(requireBootstrap(other.config).clusterId, clusterId);
  assert.notEqual(requireBootstrap(other.config).memberId, memberId);
});

test('finds the local member by its IP address, and adds --discovery-srv-name to the record names', async () => {
  const resolver = resolverOf(
    { '_etcd-server-ssl-blue._tcp.e.test': ['node-1.e.test:2380', 'node-2.e.test:2380'] },
    { 'node-1.e.test': '10.0.0.1', 'node-2.e.test': '10.0.0.2' },
  );
  const flags = ['--discovery-srv-name=blue', '--name=0', '--peer-auto-tls'];
  const { given } = await discovered(
    [
      ...flags,
      '--listen-peer-urls=https://10.0.0.2:2380',
      '--initial-advertise-peer-urls=https://node-2.e.test:2380',
    ],
    resolver,
  );
  assert.equal(
    given.get('initial-cluster')?.text,
    '1=https://node-1.e.test:2380,0=https://node-2.e.test:2380',
  );
});

test('rejects missing DNS records and records that contradict the flags', async () => {
  const cases: readonly (readonly [readonly string[], Resolver, RegExp])[] = [
    [
      OWN,
      resolverOf({}),
      /^error querying DNS SRV records: _etcd-server-ssl\._tcp\.e\.test: .*ENOTFOUND.*; _etcd-server\._tcp/,
    ],
    [
      OWN,
      resolverOf({ '_etcd-server._tcp.e.test': ['h2:2380'] }),
      /^cannot find local member "n1" \(http:\/\/h1:2380\) in SRV/,
    ],
    [
      OWN,
      resolverOf({ '_etcd-server-ssl._tcp.e.test': ['h1:2380'] }),
      /scheme mismatch with expected peer http:\/\/h1:2380$/,
    ],
    [
      [...OWN, '--initial-cluster=n1=http://h1:2380'],
      resolverOf({}),
      /^multiple discovery or bootstrap flags are set/,
    ],
  ];
  for (const [args, resolver, said] of cases) {
    await assert.rejects(discovered(args, resolver), { message: said });
  }
});

test('does not query DNS when the member has data', async () => {
  const asked = () => Promise.reject(new Error('asked'));
  const { given } = await discovered(OWN, { services: asked, addresses: asked }, true);
  assert.ok(!given.has('initial-cluster'));
});

test('clients use the endpoints of both SRV services, or only those with TLS', async () => {
  const resolver = resolverOf({
    '_etcd-client-ssl._tcp.e.test': ['h1:2379'],
    '_etcd-client._tcp.e.test': ['h2:2379'],
  });
  const discovery = {
    'discovery-srv': 'e.test',
    'discovery-srv-name': '',
    'insecure-discovery': true,
  };
  assert.deepEqual(await discoverEndpoints(discovery, resolver), [
    'https://h1:2379',
    'http://h2:2379',
  ]);
  assert.deepEqual(
    await discoverEndpoints({ ...discovery, 'insecure-discovery': false }, resolver),
    ['https://h1:2379'],
  );
  await assert.rejects(
    discoverEndpoints({ ...discovery, 'discovery-srv-name': 'x' }, resolver),
    /^Error: dns lookup errors: .* and /,
  );
});
