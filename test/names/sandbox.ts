import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { missing, run } from '../clients/programs.js';
import { DnsServer } from './dns-server.js';

/** The ports, addresses and mounts of the tests stay in it, and their processes end with it. */
const UNSHARE = ['--map-root-user', '--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
const INSIDE = 'IS_IN_SANDBOX';
/** The address of the tests and their DNS server on the network of the hosts. */
const GATEWAY = 'fd00::1';

/**
 * Runs the test file again in Linux namespaces of its own, and then ends this process. So call it
 * before the first test.
 *
 * @returns false inside the namespaces, otherwise the reason to skip the tests
 */
export function enterSandbox(): string | false {
  if (process.env[INSIDE]) return false;
  const obstacle = missing('unshare', 'nsenter', 'ip', 'mount');
  if (obstacle) return obstacle;
  const probe = `ip link add probe type bridge && ip address add ${GATEWAY} dev probe`;
  if (spawnSync('unshare', [...UNSHARE, 'sh', '-c', probe]).status !== 0) {
    return 'this system does not allow namespaces with bridges and IPv6';
  }
  const command = [process.execPath, ...process.execArgv, process.argv[1] ?? ''];
  const env = { ...process.env, [INSIDE]: '1' };
  process.exit(
    spawnSync('unshare', [...UNSHARE, ...command], { env, stdio: 'inherit' }).status ?? 1,
  );
}

const ip = (command: string) => run('ip', command.split(' '));

/** The network in the namespaces, with a DNS server that all programs use. */
export class Sandbox {
  readonly folder = mkdtempSync(join(tmpdir(), 'raftkv-names-'));
  #hosts = 0;

  private constructor(readonly dns: DnsServer) {
    process.once('exit', () => rmSync(this.folder, { recursive: true, force: true }));
  }

  static async create(): Promise<Sandbox> {
    await ip('link set lo up');
    await ip('link add hosts address 02:00:00:00:00:01 up type bridge');
    await ip(`address add ${GATEWAY}/64 dev hosts nodad`);
    // The system asks DNS only for the families of which the machine has an address.
    await ip('address add 10.0.0.254/24 dev hosts');
    const sandbox = new Sandbox(await DnsServer.start(53, GATEWAY));
    for (const path of ['/etc/resolv.conf', '/etc/hosts', '/etc/nsswitch.conf']) {
      sandbox.write(path, '');
      await run('mount', ['--bind', join(sandbox.folder, basename(path)), path]);
    }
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

  /** A host with only an IPv6 address, and the command that runs a program there. */
  async addHost(): Promise<{ number: number; link: string; address: string; enter: string[] }> {
    const number = ++this.#hosts;
    const address = `fd00::1:${number}`;
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec sleep 3600'], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    await once(holder.stdout, 'data');
    holder.stdout.destroy();
    holder.unref();
    const enter = ['--net', `--target=${holder.pid}`];
    await ip(`link add host${number} master hosts up type veth peer name eth0 netns ${holder.pid}`);
    const setUp = `ip link set lo up && ip link set eth0 up && ip address add ${address}/64 dev eth0 nodad`;
    await run('nsenter', [...enter, 'sh', '-c', setUp]);
    return { number, link: `host${number}`, address, enter: ['nsenter', ...enter] };
  }
}
