// The thread of bcrypt.ts. It is JavaScript, so that it also starts from the sources.
import { parentPort } from 'node:worker_threads';
import { compareSync, hashSync } from 'bcryptjs';

const METHODS = { hash: hashSync, compare: compareSync };

parentPort.on('message', ([method, ...values]) => {
  parentPort.postMessage(METHODS[method](...values));
});
