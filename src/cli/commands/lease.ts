import { ClientError, ignoreReason } from '../../client/errors.js';
import { SystemClock } from '../../lib/clock.js';
import { groupBy } from '../../lib/group-by.js';
import { formatPaddedId } from '../../lib/ids.js';
import { pluralize } from '../../lib/text.js';
import { LeaseService, ResponseHeader } from '../../rpc/generated/etcdserverpb.js';
import { ClusterStatusService } from '../../rpc/generated/raftkv.status.js';
import { EtcdError } from '../../rpc/status.js';
import { type Command, defineCommand } from '../command.js';
import { request, withClient, writeResponse } from '../connect.js';
import { badArguments, ExitCode, Failure } from '../failure.js';
import { parseDuration, parseLeaseId, toggle } from '../flags.js';
import { alignedLines, note, plainMessage, textLines, writeLine } from '../output.js';

/**
 * Merges the response header and a lease's fields into one object, because that is how etcdctl
 * prints them with -w json.
 */
const flat = (header: ResponseHeader, fields: object) => ({
  ...plainMessage(ResponseHeader, header),
  ...fields,
});

const grant = request({
  usage: 'lease grant <ttl>',
  description:
    'Creates a lease with the given time to live. Give the time as a number of seconds or as a ' +
    'duration such as 5m. When the lease expires, its keys are deleted.',
  examples: [
    'raftkv lease grant 60  # prints the lease ID',
    'raftkv put --lease 694d5765fc71500b job running  # attaches a key to the lease',
  ],
  method: LeaseService.LeaseGrant,
  request: ({ args }) => ({
    TTL: Math.ceil(parseDuration(args[0] ?? '', 'ttl', -Infinity) / 1000),
  }),
  simple: ({ ID, TTL }) => `lease ${formatPaddedId(ID)} granted with TTL(${TTL}s)`,
  json: ({ header, ID, TTL }) => flat(header, { ID, TTL, Error: '' }),
});

const revoke = request({
  usage: 'lease revoke <leaseID>',
  description: 'Revokes a lease and deletes its keys',
  examples: ['raftkv lease revoke 694d5765fc71500b'],
  method: LeaseService.LeaseRevoke,
  request: ({ args }) => ({ ID: parseLeaseId(args[0]) }),
  simple: (_, { sent }) => `lease ${formatPaddedId(sent.ID)} revoked`,
});

const timeToLive = request({
  usage: 'lease timetolive <leaseID>',
  description: 'Shows the granted TTL and the remaining TTL of a lease',
  flags: { keys: toggle('also list the keys of the lease') },
  examples: ['raftkv lease timetolive --keys 694d5765fc71500b  # with its keys'],
  method: LeaseService.LeaseTimeToLive,
  request: (call) => ({ ID: parseLeaseId(call.args[0]), keys: call.flags.keys }),
  simple: ({ ID, TTL, grantedTTL, keys }, call) => {
    if (TTL < 0) return `lease ${formatPaddedId(ID)} already expired`;
    const shown = call.flags.keys ? `, attached keys([${keys.join(' ')}])` : '';
    return textLines([
      `lease ${formatPaddedId(ID)} granted with TTL(${grantedTTL}s), remaining(${TTL}s)${shown}`,
    ]);
  },
  json: ({ header, ID, TTL, grantedTTL, keys }) =>
    flat(header, {
      id: ID,
      ttl: TTL,
      'granted-ttl': grantedTTL,
      keys: keys.length === 0 ? null : keys,
    }),
});

const list = request({
  usage: 'lease list',
  description: 'Lists all leases',
  examples: ['raftkv lease list'],
  method: LeaseService.LeaseLeases,
  simple: ({ leases }) => [
    `found ${leases.length} leases\n`,
    ...leases.map(({ ID }) => `${formatPaddedId(ID)}\n`),
  ],
  json: ({ header, leases }) => flat(header, { leases: leases.map(({ ID }) => ({ id: ID })) }),
});

const owners = request({
  usage: 'lease owners',
  description: 'Shows how many leases each user has granted. With -w json, lists each lease.',
  examples: ['raftkv lease owners'],
  method: ClusterStatusService.LeaseOwners,
  simple: ({ leases }) => {
    const rows = [...groupBy(leases, ({ owner }) => owner)]
      .sort(([, a], [, b]) => b.length - a.length)
      .map(([owner, { length }]) => [String(length), owner || '(no user)']);
    return alignedLines([['LEASES', 'USER'], ...rows]);
  },
});

const CONCURRENT_REVOCATIONS = 100;
const ignoreExpired = ignoreReason('LEASE_NOT_FOUND');

const revokeAll = defineCommand({
  usage: 'lease revoke-all <user>',
  description: 'Revokes all leases that a user has granted, and deletes their keys',
  examples: ['raftkv lease revoke-all alice'],
  run: ({ args: [user], globals }) =>
    withClient(globals, async (client) => {
      if (user === '') throw badArguments('the user name is empty');
      const { leases } = await client.call(ClusterStatusService.LeaseOwners, {});
      const owned = leases.filter(({ owner }) => owner === user);
      const remaining = owned.values();
      const revokeRemaining = async (): Promise<void> => {
        for (const { id } of remaining) await client.leaseRevoke(id).catch(ignoreExpired);
      };
      await Promise.all(Array.from({ length: CONCURRENT_REVOCATIONS }, revokeRemaining));
      await writeLine(`revoked ${pluralize(owned.length, 'lease')}`);
    }),
});

const RETRY_MS = 500;

const keepAlive = defineCommand({
  usage: 'lease keep-alive <leaseID>',
  description: 'Renews a lease continuously. Exits if the lease expires or is revoked.',
  flags: { once: toggle('renew the lease once and exit') },
  examples: [
    'raftkv lease keep-alive 694d5765fc71500b',
    'raftkv lease keep-alive --once 694d5765fc71500b',
  ],
  run: ({ args, flags, globals }) =>
    withClient(globals, async (client) => {
      const { LeaseKeepAlive } = LeaseService;
      const ID = parseLeaseId(args[0]);
      const lease = `lease ${formatPaddedId(ID)}`;
      const clock = new SystemClock();
      for (let expiresAt = Infinity; ;) {
        const begun = clock.now();
        try {
          const response = await client.call(LeaseKeepAlive, { ID });
          const { header, TTL } = response;
          if (TTL <= 0) break;
          expiresAt = begun + TTL * 1000;
          const line = `${lease} keepalived with TTL(${TTL})`;
          const json = flat(header, { ID, TTL });
          const isOpen = await writeResponse(globals, LeaseKeepAlive, response, line, json);
          if (!isOpen || flags.once) return;
          await clock.sleep(Math.max(0, begun + (TTL * 1000) / 3 - clock.now()));
        } catch (thrown) {
          if (!(thrown instanceof ClientError) || expiresAt === Infinity) throw thrown;
          if (clock.now() >= expiresAt) break;
          note(`${lease} could not be renewed: ${thrown.message}; trying again`);
          await clock.sleep(RETRY_MS);
        }
      }
      if (flags.once) throw new Failure(ExitCode.badConnection, EtcdError.leaseNotFound);
      await writeLine(`${lease} expired or revoked.`);
    }),
});

export const leaseCommands: readonly Command[] = [
  grant,
  revoke,
  revokeAll,
  timeToLive,
  list,
  owners,
  keepAlive,
];
