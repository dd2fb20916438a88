import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { constants } from 'node:os';
import { addressToBind } from '../net/listener.js';

/**
 * Returns a signal that is aborted on SIGINT, SIGTERM, SIGHUP, and Ctrl-Break on Windows, so that a
 * command can release its resources before it exits. The abort reason is the name of the signal.
 */
export function interruption(
  onEach: (signal: NodeJS.Signals) => void = () => undefined,
): AbortSignal {
  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'] as const) {
    process.on(signal, () => {
      interrupt.abort(signal);
      onEach(signal);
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

export interface Program {
  readonly process: ChildProcess;
  /**
   * The exit code, or 128 plus the number of a signal, as in shells. Rejects with the system's
   * error if it cannot be started.
   */
  readonly ended: Promise<number>;
}

/**
 * Starts a program of the user that shares our stdout and stderr.
 *
 * @param environment additional variables
 */
export function startProgram(
  [name = '', ...args]: readonly string[],
  environment: Readonly<Record<string, string>>,
  stdin: 'ignore' | 'inherit',
): Program {
  const child = spawn(name, args, {
    stdio: [stdin, 'inherit', 'inherit'],
    env: { ...process.env, ...environment },
  });
  const ended = new Promise<number>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) =>
      resolve(code ?? 128 + constants.signals[signal ?? 'SIGKILL']),
    );
  });
  return { process: child, ended };
}
