/* Lets a command reach an embedded member on this machine, which may have no client port. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterClient } from '../client/cluster-client.js';
import { ConfigError } from '../config/errors.js';
import { SystemClock } from '../lib/clock.js';
import { type Link, LinkChannel } from './link-channel.js';
import { MemberConnection } from './member-connection.js';
import { connectPrivately, memberSocket } from './member-socket.js';
import { temporaryDirectories } from './temporary-directory.js';

/**
 * Runs `work` with a client that has all permissions. Unlike a node, it never starts a member.
 *
 * @param dataDir null: that of the only member without `dataDir` that this user runs
 * @param timeoutMs how long to wait until the member accepts calls
 * @throws ConfigError
 */
export async function withEmbeddedMember<T>(
  dataDir: string | null,
  timeoutMs: number,
  work: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  const endpoint = dataDir ?? (await onlyTemporaryMember());
  const socket = await connectPrivately(memberSocket(endpoint));
  const clock = new SystemClock();
  const connection = await new Promise<MemberConnection | null>((resolve, reject) => {
    if (socket === null) return resolve(null);
    const timer = setTimeout(() => {
      const text =
        `the replica in ${endpoint} is no member after ${timeoutMs} ms. ` +
        'If its log says "waiting to join a cluster", use another replica that has data';
      reject(new ConfigError(text));
      socket.destroy();
    }, timeoutMs);
    const opened: MemberConnection = new MemberConnection(socket, clock, ({ kind }) => {
      if (kind === 'state') settle(opened);
    });
    const settle = (outcome: MemberConnection | null): void => {
      clearTimeout(timer);
      resolve(outcome);
    };
    void opened.closed.then(() => settle(null));
  });
  if (connection === null) {
    throw new ConfigError(`no application of this user runs a member in ${endpoint}`);
  }
  const link: Link = { connection, isOver: true, until: () => Promise.resolve() };
  const client = new ClusterClient([new LinkChannel(link, { endpoint, clock })]);
  void connection.closed.then(() => client.close());
  return work(client).finally(() => connection.close());
}

async function onlyTemporaryMember(): Promise<string> {
  const parent = temporaryDirectories();
  const running: string[] = [];
  for (const name of await readdir(parent).catch(() => [])) {
    const socket = await connectPrivately(memberSocket(join(parent, name)));
    socket?.destroy();
    if (socket !== null) running.push(join(parent, name));
  }
  if (running.length === 1) return running[0] as string;
  throw new ConfigError(
    running.length === 0
      ? `no member runs in ${parent}; use the user and TMPDIR of the application, or --data-dir`
      : `several members run; select one with --data-dir: ${running.join(', ')}`,
  );
}
