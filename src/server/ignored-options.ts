import { ConfigError } from '../config/errors.js';
import {
  deriveMemberId,
  initialClusterText,
  type InitialMember,
} from '../config/initial-cluster.js';
import type { ServerConfig } from '../config/server-config.js';
import { hasSameUrls, toUrls } from '../config/urls.js';
import { hasStarted } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import type { Member } from '../member/member.js';

/**
 * Logs bootstrap options that differ from the stored data. The member ignores such options. The
 * only exception is `--name`: if it has changed, the member adopts the new name.
 */
export function logIgnoredOptions(config: ServerConfig, member: Member, logger: Logger): void {
  const { dataDir, name, initialCluster, initialClusterToken, discoverySrv } = config;
  const members = member.members();
  const own = members.find(({ id }) => id === member.memberId);
  // A member that has just joined has no member list yet.
  if (own === undefined) return;
  if (hasStarted(own) && own.name !== name) {
    logger.info({ dataDir, formerName: own.name, name }, 'changing the name of the member');
  }
  const ignored: object[] = [];
  const compare = (option: string, given: readonly string[], stored: readonly string[]): void => {
    if (!hasSameUrls(given, stored)) {
      ignored.push({ option, given: given.join(), stored: stored.join() });
    }
  };
  if (initialCluster instanceof ConfigError) {
    ignored.push({
      option: '--initial-cluster',
      given: initialCluster.message,
      stored: initialClusterText(members),
    });
  } else if (initialCluster !== null) {
    const allPeerUrls = (all: readonly InitialMember[]) => all.flatMap(({ peerURLs }) => peerURLs);
    compare('--initial-cluster', allPeerUrls(initialCluster), allPeerUrls(members));
  }
  const advertised = toUrls(config.initialAdvertisePeerUrls);
  compare('--initial-advertise-peer-urls', advertised, own.peerURLs);
  // The cluster token is not stored, but the ids of the initial members are derived from it. So
  // detect a changed token by deriving the ids again.
  if (!members.some(({ id, peerURLs }) => id === deriveMemberId(peerURLs, initialClusterToken))) {
    ignored.push({ option: '--initial-cluster-token', given: initialClusterToken });
  }
  if (discoverySrv !== '') ignored.push({ option: '--discovery-srv', given: discoverySrv });
  if (ignored.length === 0) return;
  logger.info(
    { dataDir, ignored },
    'ignoring bootstrap options, because the member is already initialized',
  );
}

/**
 * Warns if `--initial-cluster` names members that this cluster has never had. The option is often
 * out of date, so a member counts as known if its name or its URLs match. The cluster keeps only
 * the IDs of removed members, so there is a warning only if more are unknown than were removed.
 */
export function warnOfUnknownMembers(config: ServerConfig, member: Member, logger: Logger): void {
  const given = config.initialCluster;
  if (given === null || given instanceof ConfigError) return;
  const members = member.members();
  const unknown = given.filter(({ name, peerURLs }) =>
    members.every((known) => known.name !== name && !hasSameUrls(known.peerURLs, peerURLs)),
  );
  if (unknown.length <= member.kv().removedMembers.size) return;
  logger.warn(
    {
      unknown: initialClusterText(unknown),
      stored: initialClusterText(members),
      remedy: 'see docs/how-to/runbooks.md, "Endpoints of different clusters"',
    },
    '--initial-cluster names members that do not belong to the cluster in the data directory',
  );
}
