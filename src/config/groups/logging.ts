import { QUIET_MS } from '../../lib/logger.js';
import {
  boolean,
  DAY,
  duration,
  file,
  hostAndPort,
  list,
  logLevel,
  logRotation,
  oneOf,
  option,
  text,
  wholeNumber,
} from '../option.js';

export const logging = {
  logLevel: option({
    flag: 'log-level',
    kind: logLevel,
    defaultText: 'info',
    help: 'Minimum level of log messages. debug logs every message between members.',
  }),
  logFormat: option({
    flag: 'log-format',
    kind: oneOf('json', 'console'),
    defaultText: null,
    help: 'json, or console for one readable line per event. Default: console on a terminal.',
  }),
  warningUnaryRequestDurationMs: option({
    flag: 'warning-unary-request-duration',
    kind: duration(0, DAY),
    defaultText: '300ms',
    help:
      'Log a warning when a request takes longer. ' +
      `At most one warning per method in ${QUIET_MS / 1000} seconds.`,
  }),
  warningApplyDurationMs: option({
    flag: 'warning-apply-duration',
    kind: duration(0, DAY),
    defaultText: '100ms',
    help:
      'Log a warning when applying a write takes longer. ' +
      `At most one warning per kind of write in ${QUIET_MS / 1000} seconds.`,
  }),
  auditLog: option({
    flag: 'audit-log',
    kind: file,
    help:
      'Path to the audit log: logins, changes of users, roles and members, maintenance, ' +
      'and rejected requests. SIGHUP reopens it.',
  }),
  auditLogLevel: option({
    flag: 'audit-log-level',
    kind: oneOf('changes', 'all'),
    defaultText: 'changes',
    help: 'all adds writes of keys and leases to --audit-log, without values.',
  }),
  logOutputs: option({
    flag: 'log-outputs',
    kind: list,
    defaultText: 'default',
    help:
      'Log destinations: stderr, stdout, default and systemd/journal (stderr too), ' +
      'or paths of files.',
  }),
  enableLogRotation: option({
    flag: 'enable-log-rotation',
    kind: boolean,
    help: 'Rotate the files in --log-outputs according to --log-rotation-config-json.',
  }),
  logRotation: option({
    flag: 'log-rotation-config-json',
    kind: logRotation,
    defaultText:
      '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
    help:
      'Maximum size in MiB, maximum age in days and number of old files to keep (0: all), ' +
      'local time, and compression.',
  }),
};

export const tracing = {
  enableDistributedTracing: option({
    flag: 'enable-distributed-tracing',
    kind: boolean,
    help: 'Send traces of client calls to an OpenTelemetry collector.',
  }),
  distributedTracingAddress: option({
    flag: 'distributed-tracing-address',
    kind: hostAndPort,
    defaultText: 'localhost:4317',
    help: 'Host and port of the collector. It must accept OTLP over gRPC without TLS.',
  }),
  distributedTracingServiceName: option({
    flag: 'distributed-tracing-service-name',
    kind: text,
    defaultText: 'etcd',
    help: 'Service name in the traces. Must be the same on all members.',
  }),
  distributedTracingInstanceId: option({
    flag: 'distributed-tracing-instance-id',
    kind: text,
    help:
      'Instance ID in the traces, such as the name of the member. ' +
      'Must be different on each member.',
  }),
  distributedTracingSamplingRate: option({
    flag: 'distributed-tracing-sampling-rate',
    kind: wholeNumber(0, 1_000_000),
    defaultText: '0',
    help: 'Calls to trace per million. Calls that the client traces are always included.',
  }),
};
