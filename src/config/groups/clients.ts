import { MOST_REQUEST_BYTES } from '../../lib/limits.js';
import {
  boolean,
  DAY,
  type Definitions,
  duration,
  list,
  oneOf,
  optionalUrls,
  size,
  UINT32,
  wholeNumber,
} from '../option.js';

const MIB = 1024 ** 2;

export const MIN_PROGRESS_INTERVAL_MS = 100;

export const limits = {
  maxRequestBytes: {
    kind: size(0),
    defaultText: '1572864',
    help:
      `Maximum size of a client request, up to ${MOST_REQUEST_BYTES / MIB} MiB. ` +
      'Must be the same on all members.',
  },
  maxTxnOps: {
    kind: wholeNumber(1, 100_000),
    defaultText: '128',
    help: 'Maximum number of operations in a transaction.',
  },
  maxConcurrentStreams: {
    kind: wholeNumber(1, UINT32),
    defaultText: '4294967295',
    help: 'Maximum number of concurrent streams per client connection.',
  },
  grpcKeepaliveMinTimeMs: {
    kind: duration(0, DAY),
    defaultText: '0s',
    help:
      'Minimum interval between the pings of a client. A client that pings more often is ' +
      'disconnected. 0s: no limit.',
  },
  grpcKeepaliveIntervalMs: {
    kind: duration(0, DAY),
    defaultText: '30s',
    help: 'Interval at which the server pings idle client connections. 0s: never.',
  },
  grpcKeepaliveTimeoutMs: {
    kind: duration(0, DAY),
    defaultText: '10s',
    help: 'Time to wait for the response to a ping before the connection is closed. 0s: no limit.',
  },
  watchProgressNotifyIntervalMs: {
    kind: duration(0, DAY),
    defaultText: '10m',
    help:
      'Interval of progress notifications for watches that request them and have no events. ' +
      `At least ${MIN_PROGRESS_INTERVAL_MS}ms; 0s: the default.`,
  },
  shutdownGraceMs: {
    kind: duration(0, 600_000),
    defaultText: '10s',
    help:
      'Time for requests in progress to finish during a graceful shutdown. Keep it shorter than ' +
      'the time after which your service manager kills the process.',
  },
} satisfies Definitions;

export const http = {
  metrics: {
    kind: oneOf('basic', 'extensive'),
    defaultText: 'basic',
    help: 'Level of detail at /metrics. "extensive" adds latency histograms for each gRPC method.',
  },
  listenMetricsUrls: {
    kind: optionalUrls,
    help: 'Additional URLs that serve only /metrics and the health checks.',
  },
  listenClientHttpUrls: {
    kind: optionalUrls,
    help:
      'URLs to listen on for HTTP clients (JSON gateway, metrics, health). If this is set, ' +
      '--listen-client-urls serve only gRPC.',
  },
  enableGrpcGateway: {
    kind: boolean,
    defaultText: 'true',
    help: 'Serve the JSON API below /v3/.',
  },
  console: {
    kind: oneOf('on', 'read-only', 'off'),
    defaultText: 'on',
    help:
      'Serve the web console at /console. Users log in with their usual credentials. With ' +
      '"read-only", the console does not offer any changes.',
  },
  cors: {
    kind: list,
    help:
      'Origins, besides the member itself, ' +
      'whose web pages may send HTTP requests; "*" allows all.',
  },
  hostWhitelist: {
    kind: list,
    help:
      'Host names that web browsers may use to reach this member without TLS, in addition to the ' +
      'names in its URLs; "*" accepts any. Prevents DNS rebinding.',
  },
} satisfies Definitions;
