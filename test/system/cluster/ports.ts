import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';

/*
 * Many test files run at the same time. A port that one of them has chosen may not be in use yet,
 * or its member may be down for a moment. So each process reserves a block of ports by listening on
 * the last one of the block.
 */

/** Below the range that the operating system uses for outgoing connections. */
const LOWEST_PORT = 10_000;
const BLOCK = 100;
const BLOCKS = 220;
const MAX_ATTEMPTS = 1_000;
/** The default ports of `raftkv dev`, which a test uses. */
const DEV_BLOCK = 22_300;

let nextPort = 0;
let endOfBlock = 0;

/** Returns an unused port that no other test file will get. */
export async function freePort(): Promise<number> {
  for (;;) {
    if (nextPort === endOfBlock) {
      nextPort = await freeBasePort();
      endOfBlock = nextPort + BLOCK - 1;
    }
    const port = nextPort++;
    const server = await listen(port);
    if (server === null) continue;
    await once(server.close(), 'close');
    return port;
  }
}

/** Returns the first port of an unused block, for example for `raftkv dev --base-port`. */
export async function freeBasePort(): Promise<number> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const first = LOWEST_PORT + randomInt(BLOCKS) * BLOCK;
    if (first !== DEV_BLOCK && (await listen(first + BLOCK - 1))) return first;
  }
  throw new Error('all blocks of ports are in use');
}

/** Resolves to null if another process listens on the port. */
function listen(port: number): Promise<Server | null> {
  const server = createServer().unref().listen(port, '127.0.0.1');
  return once(server, 'listening').then(
    () => server,
    () => null,
  );
}
