import {
  boolean,
  file,
  initialCluster,
  list,
  milliseconds,
  oneOf,
  option,
  text,
  UINT32,
  urls,
  voterCount,
  wholeNumber,
  zoneName,
} from '../option.js';

export const member = {
  name: option({
    flag: 'name',
    kind: text,
    defaultText: 'default',
    help: 'Name of this member. Must be one of the names in --initial-cluster.',
  }),
  zone: option({
    flag: 'zone',
    kind: zoneName,
    help:
      'Zone, rack or machine whose members may fail together. A self-managed cluster spreads ' +
      'its voters over the zones. Default: the host of the advertised peer URL.',
  }),
  dataDir: option({
    flag: 'data-dir',
    kind: text,
    defaultText: null,
    help: 'Path to the data directory. Use a local disk with fast fsync. Default: <name>.raftkv.',
  }),
  walDir: option({
    flag: 'wal-dir',
    kind: file,
    help: 'Path to a separate directory for the Raft log, on a faster disk.',
  }),
  listenPeerUrls: option({
    flag: 'listen-peer-urls',
    kind: urls,
    defaultText: 'http://localhost:2380',
    help: 'URLs to listen on for peer traffic, such as http://0.0.0.0:2380 for IPv4 and IPv6.',
  }),
  listenClientUrls: option({
    flag: 'listen-client-urls',
    kind: urls,
    defaultText: 'http://localhost:2379',
    help:
      'URLs to listen on for client traffic, such as http://0.0.0.0:2379. ' +
      'Port 0 selects a free port.',
  }),
};

export const cluster = {
  initialAdvertisePeerUrls: option({
    flag: 'initial-advertise-peer-urls',
    kind: urls,
    defaultText: null,
    help:
      'Peer URLs of this member for the other members. Must equal its entries in ' +
      '--initial-cluster. Default: --listen-peer-urls, localhost for a wildcard.',
  }),
  advertiseClientUrls: option({
    flag: 'advertise-client-urls',
    kind: urls,
    defaultText: null,
    help:
      'Client URLs of this member in the member list. Default: --listen-client-urls, ' +
      'localhost for a wildcard.',
  }),
  initialCluster: option({
    flag: 'initial-cluster',
    kind: initialCluster,
    defaultText: null,
    help:
      'Peer URLs of all members, including this one. A member with data ignores it. Default: ' +
      'only this member.',
  }),
  discoverySrv: option({
    flag: 'discovery-srv',
    kind: text,
    help:
      'DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the ' +
      'members, instead of --initial-cluster.',
  }),
  discoverySrvName: option({
    flag: 'discovery-srv-name',
    kind: text,
    help:
      'Suffix of the SRV service names, if one domain has several clusters: ' +
      '_etcd-server-NAME._tcp.',
  }),
  initialClusterState: option({
    flag: 'initial-cluster-state',
    kind: oneOf('new', 'existing'),
    defaultText: 'new',
    help:
      '"new" to create a cluster, "existing" to join one after `member add`. ' +
      'A member with data ignores it.',
  }),
  forceNewCluster: option({
    flag: 'force-new-cluster',
    kind: boolean,
    help:
      'Start a new cluster with this member only and its current data, for a single start. ' +
      'Like `raftkv repair`, for a member that does not run.',
  }),
  initialClusterToken: option({
    flag: 'initial-cluster-token',
    kind: text,
    defaultText: 'etcd-cluster',
    help:
      'Cluster and member IDs are derived from it, ' +
      'so that clusters with equal URLs stay distinct.',
  }),
  strictReconfigCheck: option({
    flag: 'strict-reconfig-check',
    kind: boolean,
    defaultText: 'true',
    help: 'Reject membership changes that could cause a loss of quorum.',
  }),
  maxLearners: option({
    flag: 'max-learners',
    kind: wholeNumber(0, 1000),
    defaultText: '1',
    help: 'Maximum number of learners in the cluster. Must be the same on all members.',
  }),
};

export const selfManagement = {
  join: option({
    flag: 'join',
    kind: list,
    help:
      'Peer addresses of the replicas as host:port, instead of --initial-cluster. ' +
      'All addresses of a name count. The replicas bootstrap or join a cluster, which manages ' +
      'its members itself. Name and peer URLs are then derived, unless given. ' +
      'Needs --peer-secret-file or peer certificates, except on loopback.',
  }),
  voters: option({
    flag: 'voters',
    kind: voterCount,
    defaultText: '3',
    help:
      'Odd number of members that vote. All further ones are learners. A new cluster needs this ' +
      'many replicas. An existing one adopts a new value when all its members have it.',
  }),
  allowBootstrap: option({
    flag: 'allow-bootstrap',
    kind: boolean,
    defaultText: 'true',
    help:
      'Bootstrap a cluster if no replica has one. Turn it off after the first start, ' +
      'so that a lost cluster is not replaced by an empty one.',
  }),
  lostCluster: option({
    flag: 'lost-cluster',
    kind: list,
    help:
      'IDs of clusters that are permanently lost. Replicas that have seen one of them may then ' +
      'bootstrap a new one. It is enough to give it to one replica, and it can stay.',
  }),
  leaveOnStop: option({
    flag: 'leave-on-stop',
    kind: boolean,
    help: 'Leave the cluster when stopping. For a temporary data directory.',
  }),
};

export const consensus = {
  heartbeatIntervalMs: option({
    flag: 'heartbeat-interval',
    kind: milliseconds(10, 10_000),
    defaultText: '100',
    help:
      'Time between heartbeats of the leader. Across data centers: ' +
      'about the round-trip time between members.',
  }),
  electionTimeoutMs: option({
    flag: 'election-timeout',
    kind: milliseconds(50, 50_000),
    defaultText: '1000',
    help:
      'Time without a heartbeat after which a follower starts an election: ' +
      'about 10 times --heartbeat-interval, the same on all members.',
  }),
  preVote: option({
    flag: 'pre-vote',
    kind: boolean,
    defaultText: 'true',
    help:
      'Run a pre-vote before an election, ' +
      'so that a member that rejoins does not disturb a healthy leader.',
  }),
  snapshotCount: option({
    flag: 'snapshot-count',
    kind: wholeNumber(1, UINT32),
    defaultText: '10000',
    help:
      'Number of applied entries after which the log is truncated; fewer if they are large. ' +
      'Lower values need less memory.',
  }),
  snapshotCatchupEntries: option({
    flag: 'snapshot-catchup-entries',
    kind: wholeNumber(0, UINT32),
    defaultText: '5000',
    help: 'Number of applied entries to keep in memory for a follower that is down.',
  }),
  unsafeNoFsync: option({
    flag: 'unsafe-no-fsync',
    kind: boolean,
    help: 'Disable fsync, for tests: a crash of the machine loses acknowledged writes and votes.',
  }),
};
