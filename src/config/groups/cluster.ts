import {
  boolean,
  type Definitions,
  file,
  hosts,
  initialCluster,
  list,
  milliseconds,
  oneOf,
  path,
  text,
  UINT32,
  urls,
  voterCount,
  wholeNumber,
  zoneName,
} from '../option.js';

export const member = {
  name: {
    kind: text,
    defaultText: 'default',
    help: 'Name of this member. Must be one of the names in --initial-cluster.',
  },
  zone: {
    kind: zoneName,
    help:
      'Failure domain of this member, such as a zone, rack or machine. A self-managed cluster ' +
      'spreads its voters over the zones. Default: the host of the advertised peer URL.',
  },
  dataDir: {
    kind: path,
    defaultText: null,
    help: 'Path to the data directory. Use a local disk with fast fsync. Default: <name>.raftkv.',
  },
  walDir: {
    kind: file,
    help: 'Path to a separate directory for the Raft log, for example on a faster disk.',
  },
  listenPeerUrls: {
    kind: urls,
    defaultText: 'http://localhost:2380',
    help:
      'URLs to listen on for peer traffic, such as http://0.0.0.0:2380. The address 0.0.0.0 ' +
      'covers both IPv4 and IPv6.',
  },
  listenClientUrls: {
    kind: urls,
    defaultText: 'http://localhost:2379',
    help:
      'URLs to listen on for client traffic, such as http://0.0.0.0:2379. ' +
      'Port 0 selects a free port.',
  },
} satisfies Definitions;

export const cluster = {
  initialAdvertisePeerUrls: {
    kind: urls,
    defaultText: null,
    help:
      'Peer URLs at which the other members reach this member. They must match the entries for ' +
      'this member in --initial-cluster. Default: --listen-peer-urls, with localhost in place of ' +
      'a wildcard address.',
  },
  advertiseClientUrls: {
    kind: urls,
    defaultText: null,
    help:
      'Client URLs that this member publishes in the member list. Default: --listen-client-urls, ' +
      'with localhost in place of a wildcard address.',
  },
  initialCluster: {
    kind: initialCluster,
    defaultText: null,
    help:
      'Peer URLs of all members, including this one. A member that already has data ignores this ' +
      'option. Default: only this member.',
  },
  discoverySrv: {
    kind: { ...text, isNeverEmpty: true },
    help:
      'DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the ' +
      'members. Use this option instead of --initial-cluster.',
  },
  discoverySrvName: {
    kind: text,
    help:
      'Suffix of the SRV service names, as in _etcd-server-NAME._tcp. Use it if one domain has ' +
      'several clusters.',
  },
  initialClusterState: {
    kind: oneOf('new', 'existing'),
    defaultText: 'new',
    help:
      'Use "new" to create a cluster, or "existing" to join one after `member add`. A member ' +
      'that already has data ignores this option.',
  },
  forceNewCluster: {
    kind: boolean,
    help:
      'Start a new cluster that has only this member and its current data. Set it for one start ' +
      'only. This is the equivalent of `raftkv repair` for a member that is not running.',
  },
  initialClusterToken: {
    kind: text,
    defaultText: 'etcd-cluster',
    help:
      'Token from which the cluster and member IDs are derived, so that clusters with the same ' +
      'URLs stay distinct.',
  },
  strictReconfigCheck: {
    kind: boolean,
    defaultText: 'true',
    help: 'Reject membership changes that could cause a loss of quorum.',
  },
  maxLearners: {
    kind: wholeNumber(0, 1000),
    defaultText: '1',
    help: 'Maximum number of learners in the cluster. Must be the same on all members.',
  },
} satisfies Definitions;

export const selfManagement = {
  join: {
    kind: hosts,
    help:
      'Peer addresses of the replicas as host:port. Use this option instead of ' +
      '--initial-cluster. If a host name resolves to several addresses, all of them are used. ' +
      'The replicas bootstrap or join a cluster that manages its own membership. The member name ' +
      'and the peer URLs are then chosen automatically, unless you set them. This option ' +
      'requires --peer-secret-file or peer certificates, except on loopback addresses.',
  },
  voters: {
    kind: voterCount,
    defaultText: '3',
    help:
      'Number of voting members. It must be an odd number. Any additional members are learners. ' +
      'A new cluster needs this many replicas. An existing cluster adopts a new value when all ' +
      'its members are configured with it.',
  },
  allowBootstrap: {
    kind: boolean,
    defaultText: 'true',
    help:
      'Bootstrap a new cluster if there is none to join. Turn this option off after ' +
      'the first start, so that a lost cluster is not replaced by an empty one.',
  },
  lostCluster: {
    kind: list,
    help:
      'IDs of clusters that are permanently lost. A replica that has seen a cluster refuses to ' +
      'bootstrap a new one until the old cluster is listed here. You need to set this option on ' +
      'only one replica, and you can safely leave it set.',
  },
  leaveOnStop: {
    kind: boolean,
    help: 'Leave the cluster when the member stops. Use it with a temporary data directory.',
  },
} satisfies Definitions;

export const consensus = {
  heartbeatIntervalMs: {
    kind: milliseconds(10, 10_000),
    defaultText: '100',
    help:
      "Time between the leader's heartbeats. Across data centers, set it to about the round-trip " +
      'time between members.',
  },
  electionTimeoutMs: {
    kind: milliseconds(50, 50_000),
    defaultText: '1000',
    help:
      'Time without a heartbeat after which a follower starts an election. Set it to about 10 ' +
      'times --heartbeat-interval, and to the same value on all members.',
  },
  preVote: {
    kind: boolean,
    defaultText: 'true',
    help:
      'Run a pre-vote before an election, ' +
      'so that a member that rejoins does not disturb a healthy leader.',
  },
  snapshotCount: {
    kind: wholeNumber(1, UINT32),
    defaultText: '10000',
    help:
      'Number of applied entries after which the log is truncated. Large entries cause an ' +
      'earlier truncation. With a lower value, the member uses less memory.',
  },
  snapshotCatchupEntries: {
    kind: wholeNumber(0, UINT32),
    defaultText: '100000',
    help:
      'Number of applied entries to keep in memory so that a follower that is down ' +
      'can later catch up without a snapshot.',
  },
  unsafeNoFsync: {
    kind: boolean,
    help:
      'Disable fsync. Use it only for tests, because a crash of the machine then loses ' +
      'acknowledged writes and votes.',
  },
} satisfies Definitions;
