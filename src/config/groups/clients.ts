import { MOST_REQUEST_BYTES } from '../../lib/limits.js';
import {
  boolean,
  DAY,
  duration,
  list,
  oneOf,
  option,
  optionalUrls,
  size,
  UINT32,
  wholeNumber,
} from '../option.js';

const MIB = 1024 ** 2;

export const MIN_PROGRESS_INTERVAL_MS = 100;

export const limits = {
  maxRequestBytes: option({
    flag: 'max-request-bytes',
    kind: size(0),
    defaultText: '1572864',
    help:
      `Maximum size of a client request, up to ${MOST_REQUEST_BYTES / MIB} MiB. ` +
      'Must be the same on all members.',
  }),
  maxTxnOps: option({
    flag: 'max-txn-ops',
    kind: wholeNumber(1, 100_000),
    defaultText: '128',
    help: 'Maximum number of operations in a transaction.',
  }),
  maxConcurrentStreams: option({
    flag: 'max-concurrent-streams',
    kind: wholeNumber(1, UINT32),
    defaultText: '4294967295',
    help: 'Maximum number of concurrent streams per client connection.',
  }),
  grpcKeepaliveMinTimeMs: option({
    flag: 'grpc-keepalive-min-time',
    kind: duration(0, DAY),
    defaultText: '0s',
    help:
      'Minimum interval between pings of a client. ' +
      'The connection of a client that pings more often is closed. 0s: no limit.',
  }),
  grpcKeepaliveIntervalMs: option({
    flag: 'grpc-keepalive-interval',
    kind: duration(0, DAY),
    defaultText: '30s',
    help: 'Interval at which the server pings idle client connections. 0s: never.',
  }),
  grpcKeepaliveTimeoutMs: option({
    flag: 'grpc-keepalive-timeout',
    kind: duration(0, DAY),
    defaultText: '10s',
    help:
      'Time to wait for the response to a ping before the connection is closed. ' + '0s: no limit.',
  }),
  watchProgressNotifyIntervalMs: option({
    flag: 'watch-progress-notify-interval',
    kind: duration(0, DAY),
    defaultText: '10m',
    help:
      'Interval of progress notifications for watches that request them and have no events. ' +
      `At least ${MIN_PROGRESS_INTERVAL_MS}ms; 0s: the default.`,
  }),
  shutdownGraceMs: option({
    flag: 'shutdown-grace',
    kind: duration(0, 600_000),
    defaultText: '10s',
    help:
      'Time for requests in progress to finish after SIGTERM. ' +
      'Shorter than the time after which the process is killed.',
  }),
};

export const http = {
  metrics: option({
    flag: 'metrics',
    kind: oneOf('basic', 'extensive'),
    defaultText: 'basic',
    help: 'Level of detail at /metrics. extensive adds latency histograms for each gRPC method.',
  }),
  listenMetricsUrls: option({
    flag: 'listen-metrics-urls',
    kind: optionalUrls,
    help: 'Additional URLs that serve only /metrics and the health checks.',
  }),
  listenClientHttpUrls: option({
    flag: 'listen-client-http-urls',
    kind: optionalUrls,
    help:
      'URLs to listen on for HTTP clients (JSON gateway, metrics, health). ' +
      '--listen-client-urls then serve only gRPC.',
  }),
  enableGrpcGateway: option({
    flag: 'enable-grpc-gateway',
    kind: boolean,
    defaultText: 'true',
    help: 'Serve the JSON API below /v3/.',
  }),
  console: option({
    flag: 'console',
    kind: oneOf('on', 'read-only', 'off'),
    defaultText: 'on',
    help:
      'Serve the web console at /console. Users log in as for any request. read-only: ' +
      'it offers no changes.',
  }),
  cors: option({
    flag: 'cors',
    kind: list,
    help: 'Other origins whose web pages may send HTTP requests; "*" allows all.',
  }),
  hostWhitelist: option({
    flag: 'host-whitelist',
    kind: list,
    help:
      'Host names that web browsers may use for this member without TLS, ' +
      'besides those in its URLs; "*" accepts any. Prevents DNS rebinding.',
  }),
};
