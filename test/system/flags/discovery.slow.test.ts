import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePort } from '../cluster/ports.js';
import { DnsServer } from '../names/dns-server.js';
import { daemons, options, raftkv } from './daemon.js';

const { folder, start } = daemons();

test(
  '--discovery-srv: members and clients find the cluster with DNS, and restarts do not need it',
  options,
  async () => {
    const dns = await DnsServer.start();
    const ports = [await freePort(), await freePort()];
    const clients = [await freePort(), await freePort()];
    dns.records.set('_etcd-server-blue._tcp.example.test', ports);
    dns.records.set('_etcd-client-blue._tcp.example.test', clients);
    const argsOf = (index: 0 | 1) => [
      'server',
      `--name=n${index}`,
      `--data-dir=${join(folder, `n${index}`)}`,
      '--discovery-srv=example.test',
      '--discovery-srv-name=blue',
      // DNS uses another name for the same address.
      `--listen-peer-urls=http://127.0.0.1:${ports[index]}`,
      `--initial-advertise-peer-urls=http://localhost:${ports[index]}`,
      `--listen-client-urls=http://127.0.0.1:${clients[index]}`,
    ];
    const members = ([0, 1] as const).map((index) => start(argsOf(index), dns.environment));
    for (const member of members) await member.said(/ready to serve client requests/);
    const discovery = ['--discovery-srv=example.test', '--discovery-srv-name=blue'];
    const client = (args: readonly string[]) =>
      raftkv([...discovery, ...args], { environment: dns.environment });
    assert.equal((await client(['put', 'k', 'v'])).stdout, 'OK\n');
    const { stdout } = await client(['member', 'list']);
    assert.match(
      stdout,
      /, started, n0, http:\/\/localhost:\d+, .*\n.*, started, n1, |, started, n1, .*\n.*, started, n0, /,
    );
    const ignored = await client([
      '--insecure-discovery=false',
      '--endpoints=127.0.0.1:1',
      'get',
      'k',
    ]);
    assert.match(ignored.stderr, /ignoring discovered insecure endpoint "http:\/\/localhost:\d+"/);
    assert.match(ignored.stderr, /127\.0\.0\.1:1/);

    // A member with data does not need DNS.
    members[0]?.signal('SIGTERM');
    assert.equal(await members[0]?.ended, 0);
    dns.records.clear();
    const again = start(argsOf(0), dns.environment);
    await again.said(/ready to serve client requests/);
    assert.equal(
      (await raftkv([`--endpoints=127.0.0.1:${clients[0]}`, 'get', 'k', '--print-value-only']))
        .stdout,
      'v\n',
    );

    const none = start([...argsOf(1), `--data-dir=${join(folder, 'none')}`], dns.environment);
    assert.equal(await none.ended, 1);
    assert.match(
      none.stderr,
      /^raftkv: error querying DNS SRV records: .* \(CONFIG_DISCOVERY_FAILED\)$/m,
    );
    assert.match((await client(['get', 'k'])).stderr, /^Error: dns lookup errors: /);
  },
);
