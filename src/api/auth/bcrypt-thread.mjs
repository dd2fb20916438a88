// The worker thread for bcrypt.ts. It is plain JavaScript so that it can also be started from the
// source tree, without a build.
import { parentPort } from 'node:worker_threads';
import { compareSync, hashSync } from 'bcryptjs';

const METHODS = { hash: hashSync, compare: compareSync };

parentPort.on('message', ([method, ...values]) => {
  parentPort.postMessage(METHODS[method](...values));
});
