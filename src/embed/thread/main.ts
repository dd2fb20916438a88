/* The entry point of the worker thread. The thread is started by member-thread.ts. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { keepNextTickFast } from '../../lib/next-tick.js';
import { packError, unpackError } from '../errors.js';
import type { FromThread, ThreadData, ToThread } from '../protocol.js';
import { hostMember } from './host.js';
import { LogSender } from './thread-logger.js';

const { options: plain, isTemporary, hasDiscoverFunction, heapFlags } = workerData as ThreadData;
const port = parentPort as MessagePort;
const send = (message: FromThread): void => port.postMessage(message);

// The application's heap flags apply to all threads of the process. Copy them into this thread's
// `execArgv`, where the server looks for them to compute its memory limits.
process.execArgv.push(...heapFlags);

keepNextTickFast();

const logs = new LogSender((line) => send({ kind: 'log', line }));
const stop = new AbortController();
port.on('message', (message: ToThread) => {
  if (message.kind === 'logged') logs.onLogged();
  if (message.kind === 'stop') stop.abort();
});

let discovery: Promise<readonly string[]> | null = null;

/**
 * Calls the application's `discover` function. Concurrent calls share one request, so requests do
 * not pile up while the application is blocked.
 */
function discover(): Promise<readonly string[]> {
  return (discovery ??= new Promise((resolve, reject) => {
    const onMessage = (message: ToThread): void => {
      if (message.kind === 'discovered') resolve(message.addresses);
      else if (message.kind === 'discoveryFailed') reject(unpackError(message.error));
      else return;
      port.off('message', onMessage);
      discovery = null;
    };
    port.on('message', onMessage);
    send({ kind: 'discover' });
  }));
}

const options = hasDiscoverFunction ? { ...plain, cluster: { ...plain.cluster, discover } } : plain;
void hostMember({ options, isTemporary, logger: logs.logger, signal: stop.signal })
  .then(() => null, packError)
  .then((error) => send({ kind: 'ended', error }));
