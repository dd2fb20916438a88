/*
 * Runs the user's command for `raftkv lock` and `raftkv watch`.
 *
 * Node.js can give a child its own process group only together with a new session. The command
 * would then lose /dev/tty, Ctrl-Z, and the SIGKILL that a supervisor sends to our group. So it
 * stays in our group, and we look up its processes in the process table.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { IS_WINDOWS } from '../lib/files.js';
import { groupBy } from '../lib/group-by.js';
import { note } from './output.js';

const POLL_MS = 100;
/** The user is told about processes that outlive the command by this many polls. */
const QUIET_POLLS = 10;
/** All processes of a command inherit this variable, which identifies them as orphans too. */
const MARKER = '_RAFTKV_COMMAND';

/** The user's command, and the processes that it starts. They share our stdout and stderr. */
export class Program {
  /**
   * Resolves to the exit code of the command itself, or to 128 plus the number of the signal that
   * ended it, as in shells. Rejects with the system's error if the command cannot be started.
   */
  readonly exited: Promise<number>;
  readonly #child: ChildProcess;
  readonly #id = randomUUID();
  /** The identities of the processes that were found when a signal was sent. */
  readonly #signalled = new Set<string>();
  #isKilled = false;
  #hasReportedWait = false;

  /** @param environment the variables to add to the environment that the command inherits */
  constructor(
    [name = '', ...args]: readonly string[],
    environment: Readonly<Record<string, string>>,
    stdin: 'ignore' | 'inherit',
  ) {
    const env = { ...process.env, ...environment, [MARKER]: this.#id };
    const child = spawn(name, args, { stdio: [stdin, 'inherit', 'inherit'], env });
    this.#child = child;
    this.exited = once(child, 'close').then(
      () => child.exitCode ?? 128 + constants.signals[child.signalCode ?? 'SIGKILL'],
    );
  }

  get wasEndedBySignal(): boolean {
    return this.#child.signalCode !== null;
  }

  /** Passes on a signal that raftkv has received, unless the terminal has already done so. */
  forward(signal: NodeJS.Signals): void {
    // On Windows, all signals come from the terminal.
    const isFromTerminal = IS_WINDOWS || (signal === 'SIGINT' && [0, 1, 2].some(isatty));
    // The background processes of a shell script ignore SIGINT.
    if (signal === 'SIGINT' && this.#hasReportedWait) this.kill('SIGTERM');
    else if (!isFromTerminal) this.kill(signal);
  }

  /** Sends a signal to all processes. On Windows, every signal kills them. */
  kill(signal: NodeJS.Signals): void {
    this.#isKilled ||= signal === 'SIGKILL';
    if (IS_WINDOWS && this.#pid !== undefined) {
      spawnSync('taskkill', ['/f', '/t', '/pid', String(this.#pid)], { stdio: 'ignore' });
    }
    const others = this.#find().filter(({ pid }) => pid !== this.#pid);
    this.#child.kill(signal);
    for (const { pid, identity } of others) {
      this.#signalled.add(identity);
      try {
        process.kill(pid, signal);
      } catch {
        // The process has ended, or it belongs to another user and we can only wait for it.
      }
    }
  }

  /**
   * Like `exited`, but also waits for the processes that the command has left behind.
   *
   * @param advice tells the user how to end a process that takes long
   */
  async waitForAll(advice = 'Ctrl-C sends it SIGTERM'): Promise<number> {
    const exitCode = await this.exited;
    for (let polls = 0; ; polls++) {
      // Look twice, because a process can fork and exit while the table is being read.
      const remaining = this.#find()[0] ?? this.#find()[0];
      if (remaining === undefined) return exitCode;
      if (this.#isKilled) this.kill('SIGKILL');
      if (polls === QUIET_POLLS) {
        this.#hasReportedWait = true;
        note(`waiting for process ${remaining.pid} of the command; ${advice}`);
      }
      await sleep(POLL_MS);
    }
  }

  /** Undefined after the command has exited, because the system can then reuse the ID. */
  get #pid(): number | undefined {
    const { pid, exitCode, signalCode } = this.#child;
    return exitCode === null && signalCode === null ? pid : undefined;
  }

  /** Returns parents first, so that a script cannot go on when a signal ends its current step. */
  #find(): ProcessEntry[] {
    const table = listProcesses();
    const ownSession = table.find(({ pid }) => pid === process.pid)?.session;
    // An orphan with another session is a daemon, such as ssh-agent, and is meant to stay.
    const isMarked = ({ pid, session }: ProcessEntry) =>
      session === ownSession && readProc(`${pid}/environ`).includes(`${MARKER}=${this.#id}`);
    const known = table.filter(
      (entry) => entry.pid === this.#pid || this.#signalled.has(entry.identity) || isMarked(entry),
    );
    const pids = new Set(known.map(({ pid }) => pid));
    const found = new Set(known.filter(({ parent }) => !pids.has(parent)));
    const children = groupBy(table, ({ parent }) => parent);
    for (const { pid } of found) {
      for (const child of children.get(pid) ?? []) found.add(child);
    }
    return [...found];
  }
}

interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  /** Known only on Linux. */
  readonly session?: string | undefined;
  /** The ID and the start time, which together are never reused. */
  readonly identity: string;
}

/** Omits zombies, because nothing removes them in a container that has no init process. */
function listProcesses(): ProcessEntry[] {
  if (IS_WINDOWS) return [];
  return process.platform === 'linux' ? listFromProc() : listFromPs();
}

function listFromProc(): ProcessEntry[] {
  // /proc can be missing, or belong to another PID namespace.
  if (parseInt(readProc('self/stat')) !== process.pid) return [];
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  return pids.flatMap((pid) => {
    // See proc_pid_stat(5). The fields follow the name, which can contain any character.
    const stat = readProc(`${pid}/stat`);
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const { 0: state, 1: parent, 3: session, 19: startTime } = fields;
    if (stat === '' || state === 'Z') return [];
    return { pid, parent: Number(parent), session, identity: `${pid} ${startTime}` };
  });
}

function listFromPs(): ProcessEntry[] {
  const columns = ['pid', 'ppid', 'stat', 'lstart'].flatMap((name) => ['-o', `${name}=`]);
  const { error, stdout } = spawnSync('/bin/ps', ['-A', ...columns], { encoding: 'utf8' });
  if (error) return [];
  const lines = stdout.matchAll(/^ *(\d+) +(\d+) +[^Z ]\S* +(.*)/gm);
  return Array.from(lines, ([, pid, parent, startTime]) => ({
    pid: Number(pid),
    parent: Number(parent),
    identity: `${pid} ${startTime}`,
  }));
}

/** Returns an empty string if the process has ended, or if we may not read the file. */
function readProc(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'latin1');
  } catch {
    return '';
  }
}
