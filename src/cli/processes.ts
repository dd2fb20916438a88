import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { constants } from 'node:os';
import { addressToBind } from '../net/listener.js';

/**
 * Returns an AbortSignal that fires when the process receives SIGINT, SIGTERM, SIGHUP or SIGBREAK
 * (Ctrl-Break on Windows), so that a command can release its resources before it exits. The abort
 * reason is the name of the received signal, such as `SIGINT`.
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

/**
 * Checks that a process can listen on this host and port. Rejects with the system's error if it
 * cannot.
 */
export async function requireFreePort(host: string, port: number): Promise<void> {
  const server = createServer().listen({ port, host: await addressToBind(host) });
  await once(server, 'listening');
  await once(server.close(), 'close');
}

/**
 * Starts the user's program, which shares the stdout and stderr of this process.
 *
 * @param environment the variables to add to the environment that the program inherits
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
 * Resolves to the program's exit code. If a signal terminated the program, the result is 128 plus
 * the signal number, as in shells. Rejects with the system's error if the program cannot be
 * started.
 */
export async function waitForExit(program: ChildProcess): Promise<number> {
  await once(program, 'close');
  const { exitCode, signalCode } = program;
  return exitCode ?? 128 + constants.signals[signalCode ?? 'SIGKILL'];
}
