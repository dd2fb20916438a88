import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { missing, shell, succeeds, workFolder } from '../../support/programs.js';
import { DnsServer } from './dns-server.js';

/** The ports, addresses and mounts of the tests stay in it, and their processes end with it. */
const UNSHARE = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
/** Such a process needs no user namespace, so it can also act for other users. */
export const isPrivileged = succeeds('unshare --net true');
if (!isPrivileged) UNSHARE.push('--map-root-user');
const INSIDE = 'IS_IN_SANDBOX';
export const isInSandbox = Boolean(process.env[INSIDE]);
/** The address of the tests and their DNS server on the network of the hosts. */
const GATEWAY = 'fd00::1';
const IPV4_GATEWAY = '10.0.0.254';

/** Why this machine cannot have a sandbox, or false. */
export function whyNoSandbox(): string | false {
  const probe = `ip link add probe type bridge && ip address add ${GATEWAY} dev probe`;
  return (
    missing('unshare', 'nsenter', 'ip', 'mount') ||
    (!succeeds(`unshare ${UNSHARE.join(' ')} sh -c '${probe}'`) &&
      'this system does not allow namespaces with bridges and IPv6')
  );
}

/**
 * Runs the test file again in Linux namespaces of its own, and then ends this process. So call it
 * before the first test.
 *
 * @returns false inside the namespaces, otherwise the reason to skip the tests
 */
export function enterSandbox(): string | false {
  if (isInSandbox) return false;
  const obstacle = whyNoSandbox();
  if (obstacle) return obstacle;
  const command = [process.execPath, ...process.execArgv, process.argv[1] ?? ''];
  process.env[INSIDE] = '1';
  process.exit(spawnSync('unshare', [...UNSHARE, ...command], { stdio: 'inherit' }).status ?? 1);
}

export type Host = Awaited<ReturnType<Sandbox['addDualStackHost']>>;

/** The network in the namespaces, with a DNS server that all programs use. */
export class Sandbox {
  readonly folder = workFolder('sandbox');
  #hosts = 0;

  private constructor(readonly dns: DnsServer) {}

  /** Enters the namespaces first, if this process is not in them. */
  static async create(): Promise<Sandbox> {
    assert.equal(enterSandbox(), false);
    // Without an address of its own, a bridge takes the address of a host, and changes it with the
    // hosts. The system asks DNS only for the families of which the machine has an address.
    await shell(`ip link set lo up
      ip link add hosts address 02:00:00:00:00:01 up type bridge
      ip address add ${GATEWAY}/64 dev hosts nodad
      ip address add ${IPV4_GATEWAY}/24 dev hosts`);
    const sandbox = new Sandbox(await DnsServer.start(53, GATEWAY));
    const script = `for file in resolv.conf hosts nsswitch.conf; do
      touch $file; mount --bind $file /etc/$file; done`;
    await shell(script, { cwd: sandbox.folder });
    sandbox.reset('');
    return sandbox;
  }

  /** Removes all names, and adds `settings` to /etc/resolv.conf. */
  reset(settings: string): void {
    this.write('/etc/resolv.conf', `nameserver ${GATEWAY}\n${settings}\n`);
    this.write('/etc/hosts', '127.0.0.1 localhost\n');
    this.write('/etc/nsswitch.conf', 'hosts: files dns\n');
    this.dns.records.clear();
    this.dns.silent.clear();
    this.dns.asked.length = 0;
  }

  /** Replaces the content of one of the files in `create`. */
  write(path: string, text: string): void {
    writeFileSync(join(this.folder, basename(path)), text);
  }

  /** A host with only an IPv6 address. `enter` is the command that runs a program there. */
  async addHost() {
    const number = ++this.#hosts;
    const [link, address] = [`host${number}`, `fd00::1:${number}`];
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec sleep infinity'], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    await once(holder.stdout, 'data');
    holder.stdout.destroy();
    holder.unref();
    const namespace = `/proc/${holder.pid}/ns/net`;
    await shell(`ip link add ${link} master hosts up type veth peer name eth0 netns ${holder.pid}
      nsenter --net=${namespace} sh -ec 'ip link set lo up; ip link set eth0 up
        ip address add ${address}/64 dev eth0 nodad'`);
    return { number, link, address, namespace, enter: ['nsenter', `--net=${namespace}`] };
  }

  /** A host that also has an IPv4 address. No address is used twice. */
  async addDualStackHost() {
    const host = await this.addHost();
    assert.ok(host.number < 254, 'all IPv4 addresses are used');
    const ipv4 = `10.0.0.${host.number}`;
    await shell(`nsenter --net=${host.namespace} sh -ec 'ip address add ${ipv4}/24 dev eth0
      ip route add default via ${IPV4_GATEWAY}'`);
    return { ...host, ipv4, remove: () => shell(`ip link delete ${host.link}`) };
  }
}
