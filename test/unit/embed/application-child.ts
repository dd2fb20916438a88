/* Run by applications.ts: an application with a node, which does what its parent asks. */
import { closeSync, existsSync } from 'node:fs';
import { type Lock, type NodeOptions, startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';

let runsMember = false;
const logger = {
  ...silentLogger,
  info: (_fields: object, message: string) => {
    runsMember ||= message === 'starting as member of a cluster';
  },
};
const options = JSON.parse(process.env['NODE_UNDER_TEST'] ?? '') as NodeOptions;
const starting = startNode({ ...options, logger });
const opening = starting.then((node) => node.coordinator({ defaultTimeoutMs: 60_000 }));
// The command `ready` reports the error.
opening.catch(() => undefined);
const locks = new Map<string, Lock>();
const watched: string[] = [];

/** Blocks the event loop without using the CPU. */
function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

const commands = {
  ready: async () => (await starting).ready({ timeoutMs: 60_000 }),
  status: async () => (await starting).status(),
  clientUrls: async () => (await starting).clientUrls,
  runsMember: () => runsMember,
  put: async (key: string, value: string) => void (await (await opening).put(key, value)),
  get: async (key: string) => (await (await opening).get(key))?.value,
  /** Resolves to the fencing token. */
  async lock(name: string, ttlMs: number) {
    const lock = await (await opening).lock(name, { ttlMs });
    locks.set(name, lock);
    return lock.token;
  },
  holds: (name: string) => locks.get(name)?.signal.aborted === false,
  async watch(key: string) {
    const watcher = (await starting).client().watch(key);
    await watcher.created;
    void (async () => {
      for await (const { events } of watcher) {
        watched.push(...events.map(({ kv }) => kv.value.toString().trim()));
      }
    })();
  },
  watched: () => watched,
  /** Blocks as soon as the parent has the answer, and as long as the file exists. */
  blockWhile(path: string) {
    setImmediate(() => {
      while (existsSync(path)) block(20);
    });
  },
  blockEvery: (periodMs: number, ms: number) => void setInterval(() => block(ms), periodMs).unref(),
  crash(how: 'exit' | 'throw') {
    setImmediate(() => {
      if (how === 'exit') process.exit(1);
      // Node.js would print the error into the output of the tests.
      closeSync(process.stderr.fd);
      throw new Error('the test has asked for an uncaught exception');
    });
  },
  close: async () => (await starting).close({ force: true }),
};

export type Commands = typeof commands;

const untyped = commands as Record<keyof Commands, (...values: unknown[]) => unknown>;
process.on('message', ([id, name, ...values]: [number, keyof Commands, ...unknown[]]) => {
  Promise.resolve(untyped[name](...values)).then(
    (result) => process.send?.({ id, result }),
    ({ code, message }: NodeJS.ErrnoException) => process.send?.({ id, error: { code, message } }),
  );
});
process.send?.({ id: 0 });
