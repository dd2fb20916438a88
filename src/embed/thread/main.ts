/* The program of the worker thread that member-thread.ts starts. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { packError } from '../errors.js';
import type { FromThread, ThreadData, ToThread } from '../protocol.js';
import { hostMember } from './host.js';
import { LogSender } from './thread-logger.js';

const { options, heapFlags } = workerData as ThreadData;
const port = parentPort as MessagePort;
const send = (message: FromThread): void => port.postMessage(message);

// These flags apply to all threads of a process. The server reads them here to compute its limits.
process.execArgv.push(...heapFlags);

const logs = new LogSender((line) => send({ kind: 'log', line }));
const stop = new AbortController();
port.on('message', (message: ToThread) => {
  if (message.kind === 'logged') logs.onLogged();
  else stop.abort();
});

void hostMember({ options, logger: logs.logger, signal: stop.signal })
  .then(() => null, packError)
  .then((error) => send({ kind: 'ended', error }));
