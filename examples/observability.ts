/*
 * Turns the work of all recipes into Prometheus metrics and OpenTelemetry spans. The spans go to
 * the OpenTelemetry SDK that your application has started.
 * Run it: npm install prom-client @opentelemetry/api && npx tsx examples/observability.ts
 */
import type { AsyncLocalStorage } from 'node:async_hooks';
import { channel, subscribe } from 'node:diagnostics_channel';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Context, context, SpanStatusCode, trace } from '@opentelemetry/api';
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

/** Returns a context in which new spans become children of the work's span. */
function begin(work: WorkMessage): Context {
  const { kind, name, token, attempt, item } = work;
  const attributes = { name, token, attempt, item, tick: work.tick?.toISOString() };
  const span = trace.getTracer('raftkv').startSpan(`raftkv ${kind}`, { attributes });
  // The names of locks and of `once` often contain IDs, which would create too many time series.
  const stopTimer = seconds.startTimer({ kind, name: ['lock', 'once'].includes(kind) ? '' : name });
  finishers.set(work, () => {
    const outcome = outcomeOf(work);
    stopTimer({ outcome });
    if (outcome === 'failure') {
      span.setStatus({ code: SpanStatusCode.ERROR, message: String(work.error) });
    }
    span.end();
  });
  return trace.setSpan(context.active(), span);
}

function outcomeOf(work: WorkMessage): string {
  if (!('error' in work)) return 'success';
  // Node's APIs wrap the reason of a signal in an AbortError.
  const { cause = work.error } = Object(work.error) as Error;
  const { code = '' } = Object(cause) as { code?: string };
  return ['COORDINATION_CLOSED', 'COORDINATION_REASSIGNED'].includes(code) ? 'stopped' : 'failure';
}

// The channel enters each store around the work: Node.js 26 with `withScope`, earlier versions with
// `run`.
const store = {
  run: (work: WorkMessage, callWork: () => unknown) => context.with(begin(work), callWork),
  withScope(work: WorkMessage) {
    const token = context.attach(begin(work));
    return { [Symbol.dispose]: () => token.dispose() };
  },
};
channel('tracing:raftkv:work:start').bindStore(store as unknown as AsyncLocalStorage<WorkMessage>);
subscribe('tracing:raftkv:work:asyncEnd', (work) => finishers.get(work as WorkMessage)?.());

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-observability-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();
await node.coordinator().once('migrations/17', () => console.log('migrating'));
console.log(await register.metrics());
await node.close();
await rm(dataDir, { recursive: true });
