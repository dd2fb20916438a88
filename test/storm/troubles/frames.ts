import { gzipSync } from 'node:zlib';
import { INDEXED, literalField, NOT_INDEXED } from '../../../src/http2/hpack.js';
import {
  CONTINUATION,
  DATA,
  END_HEADERS,
  END_STREAM,
  frame,
  HEADERS,
  message,
} from '../../http2/raw-client.js';
import type { Metadata } from '../../wire/grpc-connection.js';
import { KIB } from '../requests.js';

/* Frames that an ordinary client would not send. */

const MAX_FRAME_BYTES = 16 * KIB;
export const METHOD_AND_SCHEME = Buffer.of(0x83, 0x86);
/** Refers to the field that was indexed last. */
export const LATEST_FIELD = Buffer.of(0xbe);
export const FIELD_BEFORE_LATEST = Buffer.of(0xbf);

export const GZIP: Metadata = [['grpc-encoding', 'gzip']];
export const gzipMessage = (content: Buffer): Buffer => message(gzipSync(content), 1);

export const plainField = (name: string, value: string): Buffer =>
  literalField(NOT_INDEXED, name, value);
export const indexedField = (name: string, value: string): Buffer =>
  literalField(INDEXED, name, value);

/** The header block of a call. */
export function headerBlock(path: string, ...fields: Buffer[]): Buffer {
  const pathField = plainField(':path', path);
  return Buffer.concat([
    METHOD_AND_SCHEME,
    pathField,
    plainField('content-type', 'application/grpc'),
    ...fields,
  ]);
}

export const streamOfCall = (call: number): number => 2 * call + 1;

/** The frames that open a call, numbered from 0. With `request`, they also end it. */
export function callFrames(call: number, block: Buffer, request?: Buffer): Buffer {
  const stream = streamOfCall(call);
  const frames: Buffer[] = [];
  for (let at = 0; at < block.length; at += MAX_FRAME_BYTES) {
    const end = at + MAX_FRAME_BYTES;
    const flags = end >= block.length ? END_HEADERS : 0;
    frames.push(frame(at === 0 ? HEADERS : CONTINUATION, flags, stream, block.subarray(at, end)));
  }
  if (request) frames.push(frame(DATA, END_STREAM, stream, message(request)));
  return Buffer.concat(frames);
}
