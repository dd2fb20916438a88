// A machine with systemd as its first process: a container of systemd-nspawn with the /usr of this
// machine, read-only, and with an /etc, a /var and a network of its own.
import { existsSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { eventually, PROJECT, run, shell } from '../../support/programs.js';
import { type Running, startLogged } from '../../unit/cli/processes.js';
import type { Host, Sandbox } from '../names/sandbox.js';

const PATH = '/opt/raftkv/bin:/usr/sbin:/usr/bin';
const COMMAND_TIMEOUT_MS = 120_000;

export class Machine {
  /** The root directory of the machine. */
  readonly root: string;
  /** Separated by spaces. */
  readonly #cgroups: string;
  #nspawn?: Running;
  #pid = 0;

  private constructor(
    readonly name: string,
    folder: string,
    private readonly host: Host,
  ) {
    this.root = join(folder, name);
    this.#cgroups = ownCgroups()
      .map((path) => `${path}/${basename(folder)}-${name}`)
      .join(' ');
  }

  /** The other machines find it in DNS. */
  static async create(name: string, sandbox: Sandbox): Promise<Machine> {
    const host = await sandbox.addDualStackHost();
    sandbox.dns.records.set(name, [host.ipv4]);
    const machine = new Machine(name, sandbox.folder, host);
    // Without a machine id, systemd would enable all services in /usr.
    await shell(`mkdir ${machine.root}; cd ${machine.root}
      mkdir -p usr root etc/systemd/system var/log/journal
      ln -s usr/bin usr/sbin usr/lib usr/lib64 .
      cp /etc/os-release /etc/hosts /etc/resolv.conf etc
      systemd-id128 new >etc/machine-id`);
    return machine;
  }

  /** Resolves when systemd takes commands. */
  async boot(): Promise<void> {
    const script = `for group in ${this.#cgroups}; do mkdir $group; echo $$ >$group/cgroup.procs; done
      exec systemd-nspawn --boot --directory=${this.root} --machine=${this.name} \\
        --network-namespace-path=${this.host.namespace} \\
        --bind-ro=/usr --bind-ro='${PROJECT}:/opt/raftkv' --register=no --keep-unit \\
        --bind-ro='${process.execPath}:/usr/bin/node' \\
        --link-journal=no --console=passive --resolv-conf=off --timezone=off \\
        systemd.unit=multi-user.target`;
    const nspawn = startLogged(`${this.root}.log`, ['sh', '-ec', script]);
    this.#nspawn = nspawn;
    await eventually(async () => {
      this.#pid = Number(await shell(`pgrep --parent=${nspawn.pid} --exact systemd`));
      await this.sh('systemctl is-active basic.target');
    });
  }

  /** Runs a script as root, up to its first error. Resolves to its output, trimmed. */
  async sh(script: string): Promise<string> {
    const args = ['--all', `--target=${this.#pid}`, 'bash', '-ec', `cd /root\n${script}`];
    const env = { PATH, HOME: '/root' };
    return (await run('nsenter', args, { env, timeout: COMMAND_TIMEOUT_MS })).trim();
  }

  /** Kills all processes of the machine at once, as a power failure does. */
  async kill(): Promise<void> {
    if (!this.#nspawn?.isRunning) return;
    await shell(`pkill -KILL --parent=${this.#nspawn.pid}`);
    await this.#nspawn.ended;
    await shell(`find ${this.#cgroups} -depth -type d -delete`);
  }
}

/** The control groups of this process that systemd manages, in version 1 or 2. */
function ownCgroups(): string[] {
  const own = readFileSync('/proc/self/cgroup', 'utf8');
  const unified = /^0::(.*)/m.exec(own)?.[1] ?? '';
  const named = /name=systemd:(.*)/.exec(own)?.[1] ?? '';
  return [`systemd${named}`, `unified${unified}`, unified]
    .map((path) => join('/sys/fs/cgroup', path))
    .filter((path) => existsSync(join(path, 'cgroup.procs')));
}
