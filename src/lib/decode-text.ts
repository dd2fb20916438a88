import { isAscii } from 'node:buffer';
import { getBOMEncoding, legacyHookDecode, TextDecoder } from '@exodus/bytes/encoding-lite.js';

/**
 * Turns the bytes of a file that a user saved, or of a pipe, into text. They are UTF-8, unless a
 * byte order mark announces UTF-16. The mark is not part of the text. Invalid bytes become U+FFFD.
 */
export function decodeText(bytes: Uint8Array): string {
  return legacyHookDecode(bytes);
}

/** Like `decodeText`, but throws a TypeError for invalid bytes. */
export function decodeExactly(bytes: Uint8Array): string {
  return new TextDecoder(getBOMEncoding(bytes) ?? 'utf-8', { fatal: true }).decode(bytes);
}

/** Like `decodeText`, for a pipe that may stay open. Yields the text as its bytes arrive. */
export async function* decodeStream(chunks: AsyncIterable<Buffer>): AsyncGenerator<string, void> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let bytes = Buffer.alloc(0);
  for await (const chunk of chunks) {
    bytes = Buffer.concat([bytes, chunk]);
    const mayBeHalfOfMark = decoder === undefined && bytes.length === 1 && !isAscii(bytes);
    if (mayBeHalfOfMark) continue;
    decoder ??= new TextDecoder(getBOMEncoding(bytes) ?? 'utf-8');
    yield decoder.decode(bytes, { stream: true });
    bytes = Buffer.alloc(0);
  }
  yield decoder?.decode() ?? decodeText(bytes);
}
