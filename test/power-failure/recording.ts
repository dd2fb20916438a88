import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { call, CallError, callOnce, Cluster, type MemberProcess } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { readTraces, type Step, traceCommand } from './trace.js';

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
  readonly dataDir: string;
  /** The directory of the log; null if it is in the data directory. */
  readonly walDir: string | null;
  readonly steps: readonly Step[];
}

/** A stopped cluster whose system calls were recorded. */
export interface RecordedLife {
  readonly cluster: Cluster;
  readonly recordings: readonly Recording[];
  /** By key, the time on the machine's clock at which its put was acknowledged. */
  readonly acknowledgedMs: ReadonlyMap<string, number>;
}

/** Runs a cluster through everything that makes members write to their disks. */
export async function recordLife(): Promise<RecordedLife> {
  // The log is compacted often, so a member that was down needs a snapshot.
  const extraArgs = ['--snapshot-count=40', '--snapshot-catchup-entries=5'];
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 3,
    electionTimeoutMs: 1000,
    extraArgs,
  });
  const recorder = new Recorder(cluster.directory);
  try {
    for (const member of cluster.members) recorder.start(member);
    await cluster.ready();
    const leader = await cluster.leader();
    const [away, other] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    await recorder.write(leader, 60);
    await callOnce(other.clientPort, methods.defragment, {}, 60_000);
    await away.kill();
    await recorder.write(other, 100);
    recorder.start(away); // it receives a snapshot
    await cluster.memberReady(away);
    await recorder.write(away, 20);
    await leader.kill();
    await recorder.write(other, 30);
    recorder.start(leader);
    await cluster.memberReady(leader);
    for (const member of cluster.members) await member.terminate();
    const recordings = cluster.members.map((member) => recorder.recordingOf(member));
    return { cluster, recordings, acknowledgedMs: recorder.acknowledgedMs };
  } catch (error) {
    await cluster.destroy();
    throw error;
  } finally {
    recorder.removeTraces();
  }
}

class Recorder {
  readonly acknowledgedMs = new Map<string, number>();
  readonly #traces = mkdtempSync(join(tmpdir(), 'raftkv-traces-'));
  readonly #marks = join(this.#traces, 'marks');
  readonly #outputs = new Map<MemberProcess, string[]>();
  #writes = 0;

  constructor(private readonly root: string) {}

  start(member: MemberProcess): void {
    const outputs = this.#outputs.get(member) ?? [];
    const output = join(this.#traces, `${member.name}-${outputs.length}`);
    this.#outputs.set(member, [...outputs, output]);
    const environment = [
      'env',
      `MARKS_FILE=${this.#marks}`,
      'UV_USE_IO_URING=0',
      'UV_THREADPOOL_SIZE=16',
    ];
    const { executable } = member;
    member.executable = RECORDED_MEMBER;
    member.start(walArgsOf(member), [...environment, ...traceCommand(output), process.execPath]);
    member.executable = executable;
  }

  /** Puts `count` keys of some KiB, one after the other. */
  async write(to: MemberProcess, count: number): Promise<void> {
    const connection = await GrpcConnection.open('127.0.0.1', to.clientPort);
    for (let end = this.#writes + count; this.#writes < end; this.#writes++) {
      const key = `key-${this.#writes}`;
      try {
        await call(connection, methods.put, { key, value: valueOf(key) }, 20_000);
        this.acknowledgedMs.set(key, Date.now() + 1);
      } catch (error) {
        if (!(error instanceof CallError)) throw error; // without a leader nothing was promised
      }
    }
    connection.close();
  }

  /** The member must have stopped. */
  recordingOf(member: MemberProcess): Recording {
    const { name, dataDir } = member;
    const steps = readTraces(this.#outputs.get(member) ?? [], this.root, this.#marks);
    return { member: name, root: this.root, dataDir, walDir: walDirOf(member), steps };
  }

  removeTraces(): void {
    rmSync(this.#traces, { recursive: true, force: true });
  }
}

/** Long enough that LevelDB often creates new files. */
export const valueOf = (key: string): string => key.padEnd(3000, '.');

/** One member has its log in a separate directory. */
function walDirOf({ name, dataDir }: MemberProcess): string | null {
  return name === 'm3' ? `${dataDir}-log` : null;
}

export function walArgsOf(member: MemberProcess): string[] {
  const walDir = walDirOf(member);
  return walDir === null ? [] : ['--wal-dir', walDir];
}
