import { versionText } from '../../lib/version.js';
import { type Command, defineCommand } from '../command.js';
import { writeOut } from '../stdio.js';
import { accessCommands } from './auth.js';
import { certsCommands } from './certs.js';
import { clusterCommands } from './cluster.js';
import { configCommands } from './config.js';
import { dev } from './dev.js';
import { keyCommands } from './keys.js';
import { leaseCommands } from './lease.js';
import { elect, holder, lock } from './lock.js';
import { replaceMember } from './member-replace.js';
import { repair } from './repair.js';
import { snapshotCommands } from './snapshot.js';
import { status } from './status.js';
import { txn } from './txn.js';
import { watch } from './watch.js';

const server = defineCommand({
  usage: 'server',
  description: 'Runs a member of a cluster',
  examples: ['raftkv server --config-file config/n1.yaml'],
  hasServerFlags: true,
  run: async ({ serverFlags }) => (await import('../server.js')).runServer(serverFlags),
});

const version = defineCommand({
  usage: 'version',
  description: 'Prints the version of raftkv, that of the API it speaks, and its commit',
  examples: ['raftkv version', 'raftkv --version'],
  async run() {
    await writeOut([versionText()]);
  },
});

/** All commands, in the order of the help. */
export const commands: readonly Command[] = [
  server,
  dev,
  ...keyCommands,
  txn,
  watch,
  ...leaseCommands,
  lock,
  elect,
  holder,
  status,
  repair,
  ...accessCommands,
  replaceMember,
  ...clusterCommands,
  ...snapshotCommands,
  ...certsCommands,
  ...configCommands,
  version,
];
