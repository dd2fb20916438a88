// Names for what members send each other, and for the definitions of their messages.
import {
  AuthOperation,
  CommandKind,
  decodeAuthCommand,
  decodeCommand,
} from '../../src/kv/commands.js';
import type { LogEntry } from '../../src/raft/messages.js';
import { METHODS } from '../../src/rpc/generated/methods.js';
import * as commands from '../../src/rpc/generated/raftkv.commands.js';
import { PeerMessage } from '../../src/rpc/generated/raftkv.raft.js';
import * as store from '../../src/rpc/generated/raftkv.store.js';
import type { MessageType } from '../../src/rpc/message.js';
import { decodeMessage, receivedArgs } from '../../src/transport/messages.js';

const { MemberChange, MemberChange_Kind } = commands;

/** The methods of raftkv's own packages. The methods of etcd do not change. */
const OWN_METHODS = [...METHODS.values()].filter(({ service }) => service.startsWith('raftkv.'));

/** A line of messages.txt. */
export interface Recorded {
  /** The name of the receiving member, or `-` for a call outside of a stream. */
  readonly receiver: string;
  /** What `kindsOf` returns for a PeerMessage. For a call: its path, and the direction. */
  readonly kinds: readonly string[];
  readonly bytes: Buffer;
}

/** Whether the message brings a snapshot or entries to m2, which is a follower all the time. */
export function isReplayed({ receiver, kinds: [kind] }: Recorded): boolean {
  return receiver === 'm2' && (kind === 'appendEntries' || kind === 'installSnapshot');
}

export function formatRecorded({ receiver, kinds, bytes }: Recorded): string {
  return `${receiver} ${kinds.join()} ${bytes.toString('base64')}`.trim();
}

export function parseRecorded(line: string): Recorded {
  const [receiver = '', kinds = '', base64 = ''] = line.split(' ');
  return { receiver, kinds: kinds.split(','), bytes: Buffer.from(base64, 'base64') };
}

/**
 * The kind of a PeerMessage, such as `callPeer.hash`, and the kinds of the commands in its entries.
 */
export function kindsOf(bytes: Buffer): string[] {
  const { request, response } = decodeMessage(bytes);
  const content = request ?? response;
  if (!content) return ['introduction'];
  if (content.case === 'appendEntries') {
    const { entries } = receivedArgs(content.case, content.value);
    return [content.case, ...entries.flatMap(commandOf)];
  }
  const nested = content.value as Partial<Record<'request' | 'response', { case: string }>>;
  const inner = nested.request ?? nested.response;
  return [inner ? `${content.case}.${inner.case}` : content.case];
}

function commandOf({ payload }: LogEntry): string[] {
  if (payload.length === 0) return [];
  const { kind, request } = decodeCommand(payload);
  const nameIn = (numbers: object, number: number) =>
    Object.entries(numbers).find(([, value]) => value === number)?.[0];
  if (kind === CommandKind.auth) {
    return [`auth.${nameIn(AuthOperation, decodeAuthCommand(request).operation)}`];
  }
  if (kind === CommandKind.changeMember) {
    return [`changeMember.${nameIn(MemberChange_Kind, MemberChange.decode(request).kind)}`];
  }
  return [`${nameIn(CommandKind, kind)}`];
}

/** Every kind of message that this build can send to a peer. */
export function allMessageKinds(): string[] {
  const inStreams = PeerMessage.fields().flatMap(({ property, oneof, message }) => {
    if (property === 'number') return [];
    const inner = message?.fields().filter((field) => field.oneof && field.oneof === oneof) ?? [];
    return inner.length > 0 ? inner.map((field) => `${property}.${field.property}`) : property;
  });
  const calls = OWN_METHODS.filter(
    ({ service, clientStreams }) => /^raftkv\.(raft|join)\./.test(service) && !clientStreams,
  );
  return [...inStreams, ...calls.flatMap(({ path }) => [`${path}:request`, `${path}:response`])];
}

/** Every kind of command that this build can write to the log. */
export function allCommandKinds(): string[] {
  const operations: Readonly<Record<string, object>> = {
    auth: AuthOperation,
    changeMember: MemberChange_Kind,
  };
  return Object.keys(CommandKind).flatMap((kind) =>
    operations[kind]
      ? Object.keys(operations[kind]).map((operation) => `${kind}.${operation}`)
      : kind,
  );
}

/** A line for each method, field and enum value that members send or store. */
export function schemaLines(): string[] {
  const isMessage = (value: object): value is MessageType<unknown> => 'fields' in value;
  const types = new Set([
    ...OWN_METHODS.flatMap(({ request, response }) => [request, response]),
    ...Object.values<object>({ ...commands, ...store }).filter(isMessage),
  ]);
  const lines = OWN_METHODS.map(
    ({ path, request, response }) => `${path}(${request.name}) returns ${response.name}`,
  );
  // The loop also visits the types that it adds.
  for (const owner of types) {
    for (const { name, number, kind, isRepeated, oneof, message, enumType } of owner.fields()) {
      if (message) types.add(message);
      const type = `${isRepeated ? 'repeated ' : ''}${message?.name ?? kind}`;
      lines.push(`${owner.name}: ${type} ${name} = ${number}${oneof ? ` in ${oneof}` : ''}`);
      for (const value of Object.entries(enumType?.values ?? {})) {
        lines.push(`${owner.name}: ${name} ${value.join(' = ')}`);
      }
    }
  }
  return lines;
}
