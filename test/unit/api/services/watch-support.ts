import assert from 'node:assert/strict';
import { ResponseEncoder } from '../../../../src/api/services/handler.js';
import { WatchStream } from '../../../../src/api/services/watch.js';
import { EventResponses } from '../../../../src/api/services/watch-responses.js';
import { WholeResponses } from '../../../../src/api/services/whole-responses.js';
import { CommandKind } from '../../../../src/kv/commands.js';
import { LimitedLog, silentLogger } from '../../../../src/lib/logger.js';
import { type Gathered, joined } from '../../../../src/lib/parts.js';
import { WatchHub } from '../../../../src/member/watches/hub.js';
import {
  CompactionRequest,
  DeleteRangeRequest,
  PutRequest,
} from '../../../../src/rpc/generated/etcdserverpb.js';
import type { CallContext, CallStatus, ServerStream } from '../../../../src/rpc/handlers.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { Driver } from '../../kv/support.js';
import { TestCall } from '../auth/support.js';
import { FakeMember } from '../fake-member.js';
import { protoMethods } from '../server.js';

const method = protoMethods.get('/etcdserverpb.Watch/Watch');
assert.ok(method);
export const encodeRequest = (request: object): Buffer => method.requestSerialize(request);

/** A WatchResponse with the field names of the proto files, without default values. */
export interface Response {
  readonly header: { readonly revision?: string };
  readonly watch_id?: string;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compact_revision?: string;
  readonly cancel_reason?: string;
  readonly fragment?: boolean;
  readonly events?: readonly {
    readonly type?: string;
    readonly kv: { readonly key: Buffer; readonly value?: Buffer; readonly mod_revision: string };
    readonly prev_kv?: { readonly value: Buffer };
  }[];
}

/** Formats a response as one line: `id created canceled @revision events`. */
function lineOf(response: Response): string {
  const { watch_id, header, events = [], compact_revision, cancel_reason } = response;
  const words = [watch_id ?? '0'];
  for (const flag of ['created', 'canceled', 'fragment'] as const) {
    if (response[flag]) words.push(flag);
  }
  if (compact_revision) words.push(`compacted ${compact_revision}`);
  if (cancel_reason) words.push(`(${cancel_reason})`);
  words.push(`@${header.revision ?? 0}`);
  for (const { type, kv, prev_kv } of events) {
    const before = prev_kv ? `<${prev_kv.value.toString()}` : '';
    words.push(`${kv.mod_revision}${type === 'DELETE' ? '-' : '+'}${kv.key.toString()}${before}`);
  }
  return words.join(' ');
}

/** A server stream for tests. The test decides when the client reads. */
export class FakeStream implements ServerStream {
  readonly sent: Buffer[] = [];
  ended: CallStatus | null | undefined;
  isRead = true;
  /** The size of the largest message for which the budget has room. */
  roomBytes = Infinity;
  #onDrain: () => void = () => undefined;

  send(message: Gathered): boolean {
    this.sent.push(joined(message));
    return this.isRead;
  }

  hasRoom(bytes: number): boolean {
    return bytes <= this.roomBytes;
  }

  onDrain(listener: () => void): void {
    this.#onDrain = listener;
  }

  end(status: CallStatus | null): void {
    this.ended = status;
  }

  /** The client has read what was sent. */
  drain(keepsReading = true): void {
    this.isRead = keepsReading;
    this.#onDrain();
  }

  responses(): Response[] {
    return this.sent.splice(0).map((bytes) => method?.responseDeserialize(bytes) as Response);
  }

  lines(): string[] {
    return this.responses().map(lineOf);
  }
}

/** A fake member with a real key space and real watches. */
class WatchedMember extends FakeMember {
  readonly hub: WatchHub;

  constructor(private readonly driver: Driver) {
    super();
    this.hub = new WatchHub(driver.machine);
    this.watch = (request, listener) => this.hub.watch(request, listener);
    this.revision = driver.machine.revision;
  }

  put(key: string, value = ''): void {
    this.#apply(CommandKind.put, PutRequest.encode({ key, value: Buffer.from(value) }));
  }

  remove(key: string, rangeEnd = ''): void {
    this.#apply(CommandKind.deleteRange, DeleteRangeRequest.encode({ key, rangeEnd }));
  }

  compactAt(revision: number): void {
    this.#apply(CommandKind.compact, CompactionRequest.encode({ revision }));
  }

  catchUp(): void {
    while (this.hub.hasWork) this.hub.catchUp();
  }

  #apply(kind: CommandKind, request: Buffer): void {
    this.driver.done(kind, request);
    this.revision = this.driver.machine.revision;
    this.hub.onApplied();
  }
}

export const PROGRESS_MS = 600_000;
export const FRAGMENT_BYTES = 1000;

export async function watchedMember() {
  const member = new WatchedMember(await Driver.start());
  const encoder = new ResponseEncoder(member);
  const responses = new EventResponses(encoder, FRAGMENT_BYTES);
  const clock = new ManualClock();
  const whole = new WholeResponses(member.scheduler);
  const open = (call: CallContext = new TestCall()) => {
    const stream = new FakeStream();
    const context = {
      member,
      encoder,
      responses,
      whole,
      maxReplyBytes: Infinity,
      logger: silentLogger,
      limitedLog: new LimitedLog(silentLogger),
      clock,
      progressIntervalMs: PROGRESS_MS,
    };
    const listener = new WatchStream(stream, call, context);
    const ask = (request: object) => listener.onMessage(encodeRequest(request));
    const exchange = (request: object) => {
      ask(request);
      return stream.lines();
    };
    return {
      stream,
      listener,
      ask,
      create: (request: object) =>
        exchange({ create_request: { key: Buffer.from('a'), ...request } }),
      cancel: (watch_id: number) => exchange({ cancel_request: { watch_id } }),
      progress: () => exchange({ progress_request: {} }),
    };
  };
  return { member, clock, open, ...open() };
}
