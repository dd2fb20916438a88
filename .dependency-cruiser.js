// The rules for imports in src (docs/contributing/architecture.md). They also apply to imports of
// types.

/** The folders of src, each with those that it may import. */
export const MAY_IMPORT = {
  lib: [],
  net: ['lib'],
  admission: ['net', 'lib'],
  rpc: ['admission', 'lib'],
  tls: ['admission', 'net', 'lib'],
  raft: ['rpc', 'lib'],
  kv: ['rpc', 'admission', 'lib'],
  storage: ['raft', 'kv', 'rpc', 'lib'],
  backup: ['config', 'storage', 'raft', 'kv', 'rpc', 'lib'],
  member: ['backup', 'storage', 'raft', 'kv', 'rpc', 'admission', 'lib'],
  lifecycle: ['config', 'transport', 'member', 'backup', 'storage', 'raft', 'kv', 'rpc', 'lib'],
  http2: ['net', 'rpc', 'admission', 'lib'],
  transport: ['http2', 'raft', 'tls', 'net', 'rpc', 'admission', 'lib'],
  client: ['tls', 'rpc', 'lib'],
  coordination: ['client', 'rpc', 'lib'],
  api: [
    'coordination',
    'client',
    'http2',
    'member',
    'backup',
    'kv',
    'tls',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  metrics: [
    'api',
    'transport',
    'member',
    'backup',
    'storage',
    'raft',
    'kv',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  config: ['tls', 'lib'],
  server: [
    'config',
    'metrics',
    'api',
    'transport',
    'lifecycle',
    'member',
    'backup',
    'storage',
    'raft',
    'tls',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  embed: [
    'server',
    'lifecycle',
    'config',
    'api',
    'coordination',
    'client',
    'member',
    'storage',
    'kv',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  testing: [
    'embed',
    'api',
    'coordination',
    'client',
    'transport',
    'member',
    'storage',
    'raft',
    'kv',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  cli: [
    'embed',
    'server',
    'config',
    'coordination',
    'client',
    // For the findings, and to judge a cluster whose members send no verdict.
    'member',
    'backup',
    'storage',
    'tls',
    'net',
    'rpc',
    'admission',
    'lib',
  ],
  // Runs in the browser.
  console: ['lib'],
};

/** Packages that only some folders may import. */
const PACKAGE_USERS = {
  '@grpc/[^/]+': ['client', 'tls', 'rpc', 'api'],
  '(classic-)?level': ['storage/leveldb'],
  pino: ['cli', 'api'],
  'prom-client': ['metrics'],
  'yargs(-parser)?': ['cli'],
  '@aws-sdk/[^/]+': ['backup/stores'],
};

/** The part of src/backup that a running member uses. */
const BACKUP_CORE = '^src/backup/format/';

const inFolders = (folders) => `^src/(${folders.join('|')})/`;

export default {
  forbidden: [
    { name: 'no-circle', from: {}, to: { circular: true } },
    ...Object.entries(MAY_IMPORT).map(([folder, below]) => ({
      name: `${folder}-imports-only-downward`,
      from: { path: inFolders([folder]) },
      to: { path: '^src/', pathNot: inFolders([folder, ...below]) },
    })),
    ...Object.entries(PACKAGE_USERS).map(([name, folders]) => ({
      name: `package-only-in-${folders.join('-')}`,
      from: { pathNot: inFolders(folders) },
      to: { path: `^node_modules/${name}/` },
    })),
    {
      name: 'only-ports-of-raft',
      from: { path: inFolders(['storage', 'transport']) },
      to: { path: '^src/raft/', pathNot: '/(ports|messages|entry-codec|errors)\\.ts$' },
    },
    {
      name: 'only-types-of-the-transport',
      from: { path: inFolders(['lifecycle']) },
      to: { path: '^src/transport/', dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'only-ports-of-kv',
      from: { path: inFolders(['storage']) },
      to: { path: '^src/kv/', pathNot: '/ports\\.ts$' },
    },
    {
      name: 'only-the-format-of-backups',
      comment: 'The rest of src/backup uses the configuration, files and the network.',
      from: { path: [inFolders(['member', 'api']), BACKUP_CORE] },
      to: { path: inFolders(['backup', 'config']), pathNot: BACKUP_CORE },
    },
    {
      name: 'commands-open-no-database',
      from: { path: inFolders(['cli']) },
      to: { path: '^src/storage/', pathNot: '/data-directory\\.ts$' },
    },
    {
      name: 'raft-state-is-hidden',
      comment: 'Use the methods and the status of RaftNode.',
      from: { pathNot: inFolders(['raft']) },
      to: {
        path: '^src/raft/',
        pathNot: '/(node|status|ports|messages|options|errors|entry-codec|log)\\.ts$',
      },
    },
    {
      name: 'parts-do-not-know-the-member',
      comment: 'A part receives what it uses.',
      from: { path: inFolders(['member']), pathNot: '/member\\.ts$' },
      to: { path: '^src/member/(member|wiring)\\.ts$' },
    },
    {
      name: 'interface-of-the-member-loads-no-part',
      from: { path: '^src/member/api\\.ts$' },
      to: {
        path: inFolders(['member']),
        pathNot: '/calls\\.ts$',
        dependencyTypesNot: ['type-only'],
      },
    },
    {
      name: 'application-loads-no-server',
      comment: 'Only the thread of an embedded member does. So bundles contain no native code.',
      from: { path: '^src/index\\.ts$' },
      to: { path: inFolders(['server', 'storage', 'embed/thread']), reachable: true },
    },
    {
      name: 'no-modules-of-node',
      comment: 'The simulator runs this code: time, disk and network come in through ports.',
      from: { path: inFolders(['raft', 'kv', 'member', 'lifecycle', 'coordination']) },
      to: { dependencyTypes: ['core'], pathNot: '^(zlib|util/types)$' },
    },
    {
      name: 'names-are-resolved-in-one-place',
      from: { pathNot: '^src/lib/names\\.ts$' },
      to: { dependencyTypes: ['core'], path: '^dns' },
    },
    { name: 'no-unresolved-import', from: {}, to: { couldNotResolve: true } },
  ].map((rule) => ({ severity: 'error', ...rule })),
  options: {
    tsPreCompilationDeps: true,
    doNotFollow: { path: 'node_modules' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'require', 'node', 'default', 'types'],
    },
  },
};
