import { isatty } from 'node:tty';
import type { ClusterClient } from '../../client/cluster-client.js';
import { candidateKeys, readOldest } from '../../coordination/recipes/own-keys.js';
import { IS_WINDOWS } from '../../lib/files.js';
import { onAbort } from '../../lib/on-abort.js';
import { KVService } from '../../rpc/generated/etcdserverpb.js';
import { defineCommand, type Globals } from '../command.js';
import { withCoordinator, writeResponse } from '../connect.js';
import { badArguments, commandError, ExitCode, Failure } from '../failure.js';
import { parsed, toggle } from '../flags.js';
import { jsonLine } from '../print.js';
import { interruption, type Program, startProgram } from '../processes.js';
import { note, writeOut } from '../stdio.js';
import { ttlSecondsOf } from '../values.js';
import { keyLines } from './keys.js';

/**
 * The fraction of the TTL that the command gets to exit. A lock is considered at risk when a tenth
 * of its TTL remains, and the command must be gone before the TTL runs out.
 */
const GRACE_PART = 0.08;

const anyAbort = (...signals: AbortSignal[]): Promise<void> =>
  new Promise((resolve) => void onAbort(AbortSignal.any(signals), resolve));

/** Prints the key of the owner of a lock, or of the leader. Returns false if stdout is closed. */
async function printOwner(client: ClusterClient, name: string, globals: Globals): Promise<boolean> {
  const response = await readOldest(client, candidateKeys(name), 1);
  return writeResponse(globals, KVService.Range, response, keyLines(response.kvs, globals));
}

export const lock = defineCommand({
  usage: 'lock <name> [command arg...]',
  description:
    'Acquires a named lock and runs a command while holding it. ' +
    'Exits with the exit code of the command. Without a command, ' +
    'prints the key of the lock and holds it until it is interrupted. ' +
    'The command has the environment variables ' +
    'ETCD_LOCK_KEY and ETCD_LOCK_REV; the revision increases with each holder. ' +
    'When the lock is lost or at risk, the ' +
    'command gets SIGTERM, and SIGKILL after a twelfth of the TTL; ' +
    `the exit code is then ${ExitCode.lockLost}. After a kill -9 of raftkv, the ` +
    'command continues to run while another client can acquire the lock. To be safe, ' +
    'the resource should reject an ' +
    'ETCD_LOCK_REV lower than the highest it has seen.',
  flags: {
    ttl: parsed(
      ttlSecondsOf,
      'release the lock of a crashed holder after this time; a number means seconds',
      '10s',
    ),
  },
  examples: [
    'raftkv lock locks/nightly ./backup.sh --full  # runs once at a time in the whole cluster',
    'raftkv lock --ttl 30s locks/deploy  # holds the lock until Ctrl-C',
  ],
  maxOwnArgs: 2,
  async run(call) {
    const [name = '', ...command] = call.args;
    const ttlMs = call.flags.ttl * 1000;
    let program: Program | undefined;
    const interrupted = interruption((signal) => {
      // A terminal sends SIGINT to the command too. On Windows, all signals come from the terminal.
      const isFromTerminal = IS_WINDOWS || (signal === 'SIGINT' && [0, 1, 2].some(isatty));
      if (!isFromTerminal) program?.process.kill(signal);
    });
    try {
      return await withCoordinator(call.globals, interrupted, async (coordinator, client) => {
        const held = await coordinator.lock(name, { ttlMs, signal: interrupted });
        const lost = held.signal;
        const message = (): string =>
          `lock ${name} is lost or at risk (${(lost.reason as Error).message})`;
        try {
          if (command.length === 0) {
            await printOwner(client, name, call.globals);
            await anyAbort(interrupted, lost);
            if (interrupted.aborted) return ExitCode.ok;
            throw new Failure(ExitCode.lockLost, message());
          }
          const started = startProgram(
            command,
            { ETCD_LOCK_KEY: held.key, ETCD_LOCK_REV: String(held.token) },
            'inherit',
          );
          program = started;
          const stopListening = onAbort(lost, () => {
            started.process.kill('SIGTERM');
            setTimeout(() => started.process.kill('SIGKILL'), ttlMs * GRACE_PART).unref();
            note(`${message()}; terminating the command`);
          });
          // Stop listening first, because releasing the lock also aborts `lost`.
          const exitCode = await started.ended.finally(stopListening);
          return lost.aborted ? ExitCode.lockLost : exitCode;
        } finally {
          await held.release();
        }
      });
    } catch (thrown) {
      if (!interrupted.aborted || thrown !== interrupted.reason) throw thrown;
      throw commandError(`interrupted while waiting for lock ${name}`);
    }
  },
});

export const holder = defineCommand({
  usage: 'holder <name>',
  description:
    'Shows who holds a lock, leads an election, runs the work of `once` or of `JOB/TICK`, ' +
    'or owns `ASSIGNMENT/ITEM`: ' +
    'its host and process, since when, its fencing token and its lease. ' +
    'For clients of etcd, only token and lease are known. Fails if there is no holder.',
  examples: ['raftkv holder locks/nightly', 'raftkv holder main -w json'],
  async run({ args: [name = ''], globals }) {
    const never = new AbortController().signal;
    const found = await withCoordinator(globals, never, (coordinator) => coordinator.holder(name));
    if (found === undefined) {
      throw commandError(
        `nobody holds ${name}. If it is a job or an assignment, ask for ${name}/TICK ` +
          `(a time such as 2030-01-31T03:00:00.000Z) or ${name}/ITEM`,
      );
    }
    const { host, pid, since, token, lease } = found;
    const fields = Object.entries({ host, pid, since: since?.toISOString(), token, lease }).filter(
      ([, value]) => value !== undefined,
    );
    await writeOut(
      globals.format === 'json'
        ? jsonLine(Object.fromEntries(fields))
        : fields.map(([field, value]) => `${field}: ${printable(String(value))}\n`),
    );
  },
});

/**
 * Replaces control characters. The holder chooses its own host name, which must not be able to
 * control the terminal.
 */
function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, '?');
}

export const elect = defineCommand({
  usage: 'elect <name> [proposal]',
  description:
    'Takes part in a leader election. Waits until it is elected, prints its key and proposal, ' +
    'and leads until it is ' +
    'interrupted. With --listen, only observes the election.',
  flags: {
    listen: { ...toggle('observe the election'), alias: 'l' },
    ttl: parsed(
      ttlSecondsOf,
      'end the leadership of a crashed leader after this time; a number means seconds',
      '60s',
    ),
  },
  examples: [
    'raftkv elect main "$(hostname)"',
    'raftkv elect --ttl 10s main "$(hostname)"  # a crashed leader is replaced after 10 seconds',
    'raftkv elect --listen main',
  ],
  async run(call) {
    const [name = '', proposal] = call.args;
    const isListening = call.flags.listen;
    if (isListening === (proposal !== undefined)) {
      throw badArguments('elect takes either a proposal, to campaign, or -l, to observe');
    }
    const ttlMs = call.flags.ttl * 1000;
    const interrupted = interruption();
    try {
      await withCoordinator(call.globals, interrupted, async (coordinator, client) => {
        if (proposal === undefined) {
          for await (const leader of coordinator.leader(name, { signal: interrupted })) {
            if (leader !== undefined && !(await printOwner(client, name, call.globals))) return;
          }
          return;
        }
        // Unlike the coordinator, the command does not campaign again after it has lost the
        // leadership.
        const over = new AbortController();
        const lead = async ({ signal: lost }: { readonly signal: AbortSignal }): Promise<void> => {
          await printOwner(client, name, call.globals);
          await anyAbort(interrupted, lost);
          over.abort(commandError('elect: session expired'));
        };
        await coordinator.lead(name, lead, {
          value: proposal,
          ttlMs,
          signal: AbortSignal.any([interrupted, over.signal]),
        });
        if (!interrupted.aborted) over.signal.throwIfAborted();
      });
    } catch (thrown) {
      if (!interrupted.aborted || thrown !== interrupted.reason) throw thrown;
    }
  },
});
