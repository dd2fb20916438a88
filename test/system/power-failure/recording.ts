import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { methods } from '../../support/wire/etcd-messages.js';
import { CallError, callOnce, Cluster, type MemberProcess } from '../cluster/harness.js';
import { readTrace, type Step, traceCommand } from './trace.js';

/** Compiled beside the test or tool that runs. */
const RECORDED_MEMBER = join(dirname(process.argv[1] ?? ''), 'recorded-member.js');

/** Returns why system calls cannot be recorded here; false if they can. */
export function whyNoRecording(): string | false {
  const [program = '', ...args] = [...traceCommand('/dev/null'), 'true'];
  const { error, status, stderr } = spawnSync(program, args);
  if (error) {
    return `strace cannot be started (${error.message}); on Debian: apt-get install strace`;
  }
  return status !== 0 && `strace does not work here: ${stderr.toString().trim()}`;
}

/** The changes of one member to its disk, over all its incarnations. */
export interface Recording {
  readonly member: string;
  /** Contains the member's directories. Exists and is synced. */
  readonly root: string;
  /** The names of the data directory and, if it is separate, of the directory of the log. */
  readonly directories: readonly string[];
  readonly steps: readonly Step[];
}

/** A stopped cluster whose system calls were recorded. */
export type RecordedLife = Awaited<ReturnType<typeof recordLife>>;

/** One member has its log in a separate directory. */
const listDirectories = (name: string) => (name === 'm3' ? [name, `${name}-log`] : [name]);

export function walArgsOf({ name, dataDir }: MemberProcess): string[] {
  const [, walDir] = listDirectories(name);
  return walDir ? ['--wal-dir', join(dirname(dataDir), walDir)] : [];
}

/** Long enough that LevelDB often creates new files. */
export const valueOf = (key: string): string => key.padEnd(3000, '.');

/** Runs a cluster through everything that makes members write to their disks. */
export async function recordLife() {
  // The log is compacted often, so a member that was down needs a snapshot.
  const extraArgs = ['--snapshot-count=40', '--snapshot-catchup-entries=5'];
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3, extraArgs });
  const { members, directory: root } = cluster;
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-traces-'));
  const marks = join(folder, 'marks');
  const traces: { member: string; file: string }[] = [];
  /** By key, the time on the machine's clock at which its put was acknowledged. */
  const acknowledgedMs = new Map<string, number>();
  let writes = 0;

  async function start(member: MemberProcess, faults: readonly string[] = []) {
    const file = join(folder, String(traces.length));
    traces.push({ member: member.name, file });
    const environment = [
      'env',
      `MARKS_FILE=${marks}`,
      'UV_USE_IO_URING=0',
      'UV_THREADPOOL_SIZE=16',
      ...faults,
    ];
    const { executable } = member;
    member.executable = RECORDED_MEMBER;
    member.start(walArgsOf(member), [...environment, ...traceCommand(file), process.execPath]);
    member.executable = executable;
    await cluster.memberReady(member);
  }

  async function write({ clientPort }: MemberProcess, count: number) {
    for (const end = writes + count; writes < end; writes++) {
      const key = `key-${writes}`;
      try {
        await callOnce(clientPort, methods.put, { key, value: valueOf(key) }, 20_000);
        acknowledgedMs.set(key, Date.now() + 1);
      } catch (error) {
        if (!(error instanceof CallError)) throw error; // without a leader nothing was promised
      }
    }
  }

  function readRecording({ name }: MemberProcess): Recording {
    const own = traces.filter(({ member }) => member === name);
    const output = own.map(({ file }) => readFileSync(file, 'latin1')).join('\n');
    const steps = readTrace(output, root, marks);
    return { member: name, root, directories: listDirectories(name), steps };
  }

  try {
    await Promise.all(members.map((member) => start(member)));
    const leader = await cluster.leader();
    const [away, other] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    await write(leader, 60);
    await callOnce(other.clientPort, methods.defragment, {});
    await away.kill();
    await write(other, 100);
    await start(away); // it receives a snapshot
    await write(away, 20);
    await leader.kill();
    await write(other, 30);
    await start(leader);
    for (const faults of [['DROPS_LOGS=1'], ['DROPS_LOGS=1', 'LACKS_LINKS=1']]) {
      await write(leader, 5);
      await leader.kill();
      await start(leader, faults);
    }
    for (const member of members) await member.terminate();
    return { cluster, recordings: members.map(readRecording), acknowledgedMs };
  } catch (error) {
    await cluster.destroy();
    throw error;
  } finally {
    rmSync(folder, { recursive: true });
  }
}
