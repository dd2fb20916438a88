import { mock } from 'node:test';
import { GrpcClient } from '../../src/http2/client.js';
import { PeerRequest } from '../../src/rpc/generated/raftkv.raft.js';
import { EMPTY } from '../../src/rpc/message.js';
import { decodeMessage } from '../../src/transport/messages.js';
import { PeerStream } from '../../src/transport/stream.js';
import { allCommandKinds, allMessageKinds, isReplayed, kindsOf, type Recorded } from './wire.js';

const received: { readonly to: bigint; readonly bytes: Buffer }[] = [];
const calls: Recorded[] = [];
/** The id of the member that receives from each stream. */
const receivers = new Map<PeerStream, bigint>();

/** Records what the members in this process receive from each other. */
export function startRecording(): void {
  const receive = Reflect.get(PeerStream.prototype, 'onMessage');
  mock.method(PeerStream.prototype, 'onMessage', function (this: PeerStream, bytes: Buffer) {
    const to = receivers.get(this) ?? decodeMessage(bytes).introduction!.toId;
    receivers.set(this, to);
    received.push({ to, bytes: Buffer.from(bytes) });
    receive.call(this, bytes);
  });
  const call = Reflect.get(GrpcClient.prototype, 'call');
  async function record(this: GrpcClient, path: string, request: Uint8Array, timeoutMs: number) {
    const response = await call.call(this, path, request, timeoutMs);
    for (const [direction, bytes] of Object.entries({ request, response })) {
      calls.push({ receiver: '-', kinds: [`${path}:${direction}`], bytes: Buffer.from(bytes) });
    }
    return response;
  }
  mock.method(GrpcClient.prototype, 'call', record);
}

/**
 * Lets a member send each kind of PeerRequest, because some need a rare fault. A request without a
 * kind gets the response `failure`.
 */
export async function sendPeerRequests(): Promise<void> {
  const [stream, originId] = [...receivers].findLast(([{ isOver }]) => !isOver)!;
  const requests = PeerRequest.fields()
    .filter(({ oneof }) => oneof)
    .map(({ property, message }) => ({ case: property, value: message?.decode(EMPTY) }));
  const aboutWork = { case: 'status', value: { asksAboutWork: true } };
  for (const request of [...requests, aboutWork, undefined]) {
    await stream.call('callPeer', { originId, request } as PeerRequest);
  }
}

/**
 * All that changes the data of the follower, and one message of each other kind.
 *
 * @param names of the members, by id. The messages of other members are left out
 */
export function recordedMessages(names: ReadonlyMap<bigint, string>): Recorded[] {
  const inStreams = received.flatMap(({ to, bytes }) => {
    const receiver = names.get(to);
    return receiver === undefined ? [] : { receiver, kinds: kindsOf(bytes), bytes };
  });
  const toReplay = inStreams.filter(isReplayed);
  // The last heartbeat says that the last entry is committed.
  const changes = toReplay.filter(
    (message) => message === toReplay.at(-1) || !isHeartbeat(message),
  );
  const others = [...inStreams, ...calls].filter((message) => !isReplayed(message));
  // The longest message of each kind, because it has the most fields.
  const byLength = others.toSorted((a, b) => a.bytes.length - b.bytes.length);
  const all = [
    ...changes,
    ...new Map(byLength.map((message) => [message.kinds[0], message])).values(),
  ];
  requireAll(allCommandKinds(), changes);
  requireAll(allMessageKinds(), all);
  return all;
}

function isHeartbeat({ bytes }: Recorded): boolean {
  const { request } = decodeMessage(bytes);
  return request?.case === 'appendEntries' && request.value.records.length === 0;
}

function requireAll(kinds: readonly string[], messages: readonly Recorded[]): void {
  const recorded = new Set(messages.flatMap((message) => message.kinds));
  const missing = kinds.filter((kind) => !recorded.has(kind));
  if (missing.length === 0) return;
  throw new Error(`not recorded: ${missing.join(', ')}; add a step to test/compatibility/main.ts`);
}
