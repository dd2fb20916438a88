// The files of a release in the folder `releases`. README.md describes them.
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { RemoteClient } from '../../src/client/remote-client.js';
import { silentLogger } from '../../src/lib/logger.js';
import type { Member } from '../../src/member/member.js';
import { type Server, startServer } from '../../src/server/server.js';
import { loadConfig } from '../unit/config/load.js';
import type { describeData } from './content.js';

export const RELEASES = fileURLToPath(new URL('releases', import.meta.url));
export const ROOT = { username: 'root', password: 'secret' };

export function filesOf(release: string) {
  const folder = join(RELEASES, release);
  return {
    folder,
    data: join(folder, 'data'),
    backup: join(folder, 'backup.db.gz'),
    messages: join(folder, 'messages.txt'),
    schema: join(folder, 'schema.txt'),
    expected: join(folder, 'expected.json'),
  };
}

/** The content of expected.json. */
export interface Expected {
  readonly data: Awaited<ReturnType<typeof describeData>>;
  readonly cluster: ReturnType<typeof describeCluster>;
}

/** The replicated state that a backup does not contain. Its shape must not change. */
export function describeCluster(member: Member) {
  return {
    clusterId: String(member.clusterId),
    timelineId: String(member.timelineId),
    members: member.members().map(({ id, name, peerURLs, isLearner, management }) => {
      return { id: String(id), name, peerURLs, isLearner, isManaged: management !== undefined };
    }),
    alarms: member.maintenance.alarms().map(({ memberId, type }) => `${type} of ${memberId}`),
  };
}

/** Starts a member in this process, as `raftkv server` does with these flags. */
export async function serve(args: readonly string[]): Promise<Server> {
  const { config } = await loadConfig({
    args: ['--listen-client-urls=http://127.0.0.1:0', '--bcrypt-cost=4', ...args],
    environment: {},
    stderrIsTerminal: false,
  });
  const onFailure = (error: Error): never => {
    throw error;
  };
  const server = await startServer(config, silentLogger, { onFailure });
  await server.ready;
  return server;
}

export function clientOf({ clientUrls }: Server, auth?: typeof ROOT): RemoteClient {
  return new RemoteClient({ endpoints: clientUrls, auth, commandTimeoutMs: 60_000 });
}
