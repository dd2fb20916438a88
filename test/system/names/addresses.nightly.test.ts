// Replicas on machines whose addresses, routes and names come and go.
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { createPeerSecret } from '../../../src/config/peer-secret.js';
import { shell } from '../../support/programs.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { isInstalled, MemberProcess, probe, TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { enterSandbox, type Host, Sandbox } from './sandbox.js';

const skip = isInstalled('raftkv') ? enterSandbox() : 'needs npm run build';
const sandbox = (skip ? null : await Sandbox.create()) as Sandbox;

/** A machine with a VPN for its peers, and a public address that only the test can reach. */
class Machine extends MemberProcess {
  vpn = '';

  constructor(
    name: string,
    folder: string,
    readonly host: Host,
    voters: number,
  ) {
    const peers = Array.from({ length: voters }, (_, index) => `m${index + 1}:2380`);
    super(name, 2379, join(folder, name), 'raftkv', [
      `--name=${name}`,
      `--data-dir=${join(folder, name)}`,
      `--peer-secret-file=${join(folder, 'secret')}`,
      '--listen-client-urls=http://0.0.0.0:2379',
      `--voters=${voters}`,
      // On most machines, the machine's own name has a loopback address.
      `--join=${peers.join().replace(name, 'localhost')}`,
    ]);
  }

  boot(): void {
    this.start([], this.host.enter);
  }

  ip(command: string) {
    return shell(`${this.host.enter.join(' ')} ip ${command}`);
  }

  async vpnUp(subnet = 0, number = this.host.number): Promise<void> {
    this.vpn = `10.8.${subnet}.${number}`;
    await this.ip(`address add ${this.vpn}/16 dev eth0`);
    sandbox.dns.records.set(this.name, [this.vpn]);
  }

  vpnDown() {
    return this.ip(`address delete ${this.vpn}/16 dev eth0`);
  }

  override probe(path: string) {
    return probe(`http://${this.host.ipv4}:2379${path}`);
  }

  ready(): Promise<void> {
    return this.until('is ready', async () => (await this.probe('/readyz')).status === 200);
  }

  /** Repeats a command until its output matches, and returns that output. */
  async says(command: string, expected: RegExp): Promise<string> {
    const args = [...command.split(' '), `--endpoints=${this.host.ipv4}:2379`];
    let output = '';
    await this.until(`says ${String(expected)}`, async () => {
      const { stdout, stderr } = await raftkv(args);
      output = stdout + stderr;
      return expected.test(output) || sleep(1_000, false);
    }).catch((thrown: unknown) => assert.fail(`${output}${String(thrown)}`));
    return output;
  }
}

type Machines = [Machine, Machine, Machine, ...Machine[]];

function scenario(title: string, body: (machines: Machines) => Promise<void>, voters = 3): void {
  test(title, { skip, timeout: TEST_TIMEOUT_MS }, async (t) => {
    sandbox.reset('search .');
    sandbox.dns.fault = null;
    const folder = mkdtempSync(join(sandbox.folder, 'cluster-'));
    createPeerSecret(join(folder, 'secret'));
    const machines: Machine[] = [];
    for (let number = 1; number <= voters; number++) {
      const machine = new Machine(`m${number}`, folder, await sandbox.addDualStackHost(), voters);
      t.after(() => machine.kill());
      await machine.ip('route add unreachable 10.0.0.0/25');
      await machine.vpnUp();
      machines.push(machine);
    }
    await body(machines as Machines);
  });
}

async function boot(machines: readonly Machine[]): Promise<void> {
  for (const machine of machines) machine.boot();
  for (const machine of machines) await machine.ready();
}

async function assertPrivateAddresses(asked: Machine): Promise<void> {
  // A member can become ready before its next survey shows that it has a new address.
  await asked.until('advertises its private address', () => {
    const advertised = [...asked.log.matchAll(/"peerURLs":\["(.*?)"\],"msg":"advertising/g)];
    return advertised.at(-1)?.[1] === `http://${asked.vpn}:2380`;
  });
  await asked.ready();
  // Another replica can still be listed with its public client URL, until its own next survey.
  const threePrivateMembers = /^(\w+, started, m\d(, http:\/\/10\.8\.[\d.:]+){2}, false\n){3}$/;
  await asked.says('member list', threePrivateMembers);
}

scenario('a replica keeps its address while the VPN is down', async (machines) => {
  await boot(machines);
  const [, , third] = machines;
  await third.vpnDown();
  await third.logs(/cannot reach a majority/);
  await third.vpnUp();
  await assertPrivateAddresses(third);
  assert.doesNotMatch(third.log, /has a new address/);
});

scenario('replicas whose VPN starts late return to their private addresses', async (machines) => {
  const [first, ...late] = machines;
  first.boot();
  for (const waits of [/waiting to join/, /cannot find all of its peers/]) {
    for (const machine of late) {
      await machine.kill();
      await machine.vpnDown();
      machine.boot();
    }
    for (const machine of late) await machine.logs(waits);
    for (const machine of late) await machine.vpnUp();
    for (const machine of late) await assertPrivateAddresses(machine);
  }
  await first.kill();
  await late[0].says('put key value', /^OK/);
});

scenario('status reports voters that cannot reach each other', async (machines) => {
  await boot(machines);
  const table = await machines[0].says('status', /cluster healthy/);
  const leads = ({ name }: Machine) => Number(new RegExp(`^${name} .* leader `, 'm').test(table));
  const [one, other, leader] = machines.toSorted((a, b) => leads(a) - leads(b)) as Machines;
  await one.ip(`route add blackhole ${other.vpn}`);

  for (const asked of [leader, one]) {
    const text = await asked.says('status', /m\d and m\d cannot reach each other/);
    assert.match(text, /cluster degraded: .* tolerates no more failures/);
    assert.doesNotMatch(text, /restart it/);
  }
  assert.equal((await leader.probe('/can-stop')).status, 503);
  assert.match((await one.probe('/metrics')).text, /^raftkv_finding{code="VOTERS_DISCONNECTED"/m);

  await one.ip(`route delete blackhole ${other.vpn}`);
  await leader.says('status', /cluster healthy: .* tolerates 1 failure/);
});

async function moveWithoutDns(machine: Machine, subnet = 1, number?: number): Promise<void> {
  await machine.kill();
  sandbox.dns.fault = 'SERVFAIL';
  await machine.vpnDown();
  await machine.vpnUp(subnet, number);
  machine.start([`--initial-advertise-peer-urls=http://${machine.vpn}:2380`], machine.host.enter);
}

scenario('a replica with a new address waits for DNS, and refuses a repair', async (machines) => {
  await boot(machines);
  const [, , moved] = machines;
  await moveWithoutDns(moved);
  const reason = /cannot find these running members through --join: m1, m2/;
  assert.match(await moved.says('repair', /nothing was repaired|do not answer/), reason);
  await moved.logs(reason);
  assert.doesNotMatch(moved.log + (await moved.says('status', reason)), /raftkv repair/);
  assert.match((await moved.probe('/readyz')).text, reason);

  sandbox.dns.fault = null;
  await assertPrivateAddresses(moved);
  await moved.says('status', /cluster healthy/);
});

scenario('status stops advising a repair soon after the peers answer again', async (machines) => {
  await boot(machines);
  const [moved, ...others] = machines;
  for (const machine of others) await machine.vpnDown();
  await moveWithoutDns(moved);
  await moved.logs(/raftkv repair/);
  for (const machine of others) await machine.vpnUp();
  const text = await moved.says('status', /cannot find these running members/);
  assert.doesNotMatch(text, /raftkv repair/);
  assert.equal(moved.log.match(/cannot reach a majority/g)?.length, 1);
});

scenario('the last replica can repair at a new address, and warns of DNS', async (machines) => {
  await boot(machines);
  const [moved, ...lost] = machines;
  for (const machine of lost) await machine.kill();
  await moveWithoutDns(moved);
  await moved.logs(/raftkv repair/);
  assert.match(await moved.says('repair --yes', /Repaired/), /m2:2380: .* DNS does not answer/);
});

scenario(
  'a peer at the address of a lost member prevents a repair only until it is discovered',
  async (machines) => {
    await boot(machines);
    const [moved, peer, lost] = machines;
    await moved.says('status', /tolerates 2 failures/);
    await moved.says('put key value', /^OK/);
    for (const machine of machines) await machine.kill();
    for (const machine of machines) await machine.vpnDown();
    sandbox.dns.records.clear();
    for (const machine of [moved, peer]) await machine.vpnUp(1);
    for (const machine of [moved, peer]) machine.boot();
    // Without --yes, the command changes nothing. Either member can have the latest data.
    const bothAnswer = /These members answer|has more recent data/;
    await moved.says('repair', bothAnswer);

    await moveWithoutDns(peer, 0, lost.host.number);
    await moved.ip('neighbour flush dev eth0');
    await moved.says('repair', /cannot find these running members through --join: m2/);

    sandbox.dns.fault = null;
    const plan = await moved.says('repair', bothAnswer);
    await (plan.includes('has more recent data') ? peer : moved).says('repair --yes', /Repaired/);
    for (const machine of [moved, peer]) await machine.says('get key', /^value$/m);
  },
  5,
);
