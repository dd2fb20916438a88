import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { constants } from 'node:os';
import { addressToBind } from '../net/listener.js';

/**
 * Returns a signal that is aborted on SIGINT, SIGTERM, SIGHUP, and Ctrl-Break on Windows, so that a
 * command can release its resources before it exits. The abort reason is the name of the signal.
 */
export function interruption(onEach?: (signal: NodeJS.Signals) => void): AbortSignal {
  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'] as const) {
    process.on(signal, () => {
      interrupt.abort(signal);
      onEach?.(signal);
    });
  }
  return interrupt.signal;
}

/** Rejects with the system's error if a process could not listen there. */
export async function requireFreePort(host: string, port: number): Promise<void> {
  const server = createServer().listen({ port, host: await addressToBind(host) });
  await once(server, 'listening');
  await once(server.close(), 'close');
}

/**
 * Starts the user's program, which shares our stdout and stderr.
 *
 * @param environment additional variables
 */
export function startProgram(
  [name = '', ...args]: readonly string[],
  environment: Readonly<Record<string, string>>,
  stdin: 'ignore' | 'inherit',
): ChildProcess {
  const env = { ...process.env, ...environment };
  return spawn(name, args, { stdio: [stdin, 'inherit', 'inherit'], env });
}

/**
 * Resolves to the exit code, or 128 plus the number of a signal, as in shells. Rejects with the
 * system's error if the program cannot be started.
 */
export async function waitForExit(program: ChildProcess): Promise<number> {
  await once(program, 'close');
  const { exitCode, signalCode } = program;
  return exitCode ?? 128 + constants.signals[signalCode ?? 'SIGKILL'];
}
