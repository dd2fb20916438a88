/*
 * Turns the work of all recipes into Prometheus metrics and OpenTelemetry spans. The spans go to
 * the OpenTelemetry SDK that your application has started.
 * Run it: npm install prom-client @opentelemetry/api && npx tsx examples/observability.ts
 */
import { subscribe } from 'node:diagnostics_channel';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SpanStatusCode, trace } from '@opentelemetry/api';
import { Histogram, register } from 'prom-client';
import { startNode } from 'raftkv';
import type { WorkMessage } from 'raftkv/client';

const seconds = new Histogram({
  name: 'raftkv_work_duration_seconds',
  help: 'How long the work of a recipe has run',
  labelNames: ['kind', 'name', 'outcome'],
  buckets: [1, 60, 3_600],
});
const finishers = new WeakMap<WorkMessage, () => void>();

subscribe('tracing:raftkv:work:start', (message) => {
  const work = message as WorkMessage;
  const { kind, name, token, attempt, item } = work;
  const attributes = { name, token, attempt, item, tick: work.tick?.toISOString() };
  const span = trace.getTracer('raftkv').startSpan(`raftkv ${kind}`, { attributes });
  // The names of locks and of `once` often contain IDs, which would create too many time series.
  const stopTimer = seconds.startTimer({ kind, name: ['lock', 'once'].includes(kind) ? '' : name });
  finishers.set(work, () => {
    stopTimer({ outcome: 'error' in work ? 'failure' : 'success' });
    if ('error' in work) {
      span.setStatus({ code: SpanStatusCode.ERROR, message: String(work.error) });
    }
    span.end();
  });
});
subscribe('tracing:raftkv:work:asyncEnd', (work) => finishers.get(work as WorkMessage)?.());

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-observability-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();
await node.coordinator().once('migrations/17', () => console.log('migrating'));
console.log(await register.metrics());
await node.close();
await rm(dataDir, { recursive: true });
