import {
  DELIMITED,
  delimitedSize,
  fieldTag,
  VARINT,
  varintSize,
  WireWriter,
  writeDelimited,
  writeVarint,
} from '../../rpc/wire.js';
import { STEP_BYTES, type StepBudget, type Steps } from '../steps.js';

/* Encodes responses without their header. The header is field 1 and differs between members. */

export const EMPTY_BODY: Buffer = Buffer.alloc(0);

/** The tag of the field `kvs` of RangeResponse, and of the field `prev_kv` of PutResponse. */
const KV_TAG = fieldTag(2, DELIMITED);

/** Encodes the body of a RangeResponse. `kvs` are encoded KeyValues. */
export function encodeRangeBody(kvs: readonly Buffer[], more: boolean, count: number): Buffer {
  let size = (more ? 2 : 0) + (count > 0 ? 1 + varintSize(count) : 0);
  for (const kv of kvs) size += delimitedSize(kv.length);
  const body = allocateBody(size);
  let position = 0;
  for (const kv of kvs) position = writeDelimited(body, position, KV_TAG, kv);
  if (more) {
    body[position++] = fieldTag(3, VARINT);
    body[position++] = 1;
  }
  if (count > 0) {
    body[position++] = fieldTag(4, VARINT);
    writeVarint(body, position, count);
  }
  return body;
}

/**
 * The maximum size of a response header, which consists of its tag and length, the cluster and
 * member ids, a revision and a term.
 */
const MAX_HEADER_BYTES = 44;
/** Bodies that have MAX_HEADER_BYTES of unused memory before them. */
const withHeaderRoom = new WeakSet<Uint8Array>();
/**
 * For a body up to this size, no room is reserved for the header. It is cheaper to copy the body
 * into a new buffer together with the header.
 */
const MAX_SMALL_BODY_BYTES = 64 * 1024;

function allocateBody(size: number): Buffer {
  if (size <= MAX_SMALL_BODY_BYTES) return Buffer.allocUnsafe(size);
  const body = Buffer.allocUnsafeSlow(MAX_HEADER_BYTES + size).subarray(MAX_HEADER_BYTES);
  withHeaderRoom.add(body);
  return body;
}

/**
 * Joins the parts of a large body. This is done in steps, because writing to newly allocated memory
 * takes about a millisecond per MiB.
 */
export function* joinInSteps(parts: readonly Uint8Array[]): Steps<Buffer> {
  const size = parts.reduce((sum, part) => sum + part.length, 0);
  if (size <= ENCODE_AFTER_BYTES) return Buffer.concat(parts, size);
  const body = allocateBody(size);
  let position = 0;
  let stepEnd = STEP_BYTES;
  for (const part of parts) {
    for (let from = 0; from < part.length; from += STEP_BYTES) {
      if (position >= stepEnd) {
        yield;
        stepEnd = position + STEP_BYTES;
      }
      const piece = part.subarray(from, from + STEP_BYTES);
      body.set(piece, position);
      position += piece.length;
    }
  }
  return body;
}

/**
 * Returns a buffer that starts with `headerBytes` bytes of room for the header and continues with
 * `body`. The caller must write the header. If `body` is large and was allocated by this module, it
 * is not copied.
 */
export function responseWith(headerBytes: number, body: Uint8Array): Buffer {
  const size = headerBytes + body.length;
  if (body.length > MAX_SMALL_BODY_BYTES && withHeaderRoom.delete(body)) {
    return Buffer.from(body.buffer, body.byteOffset - headerBytes, size);
  }
  const response = Buffer.allocUnsafe(size);
  response.set(body, headerBytes);
  return response;
}

/** Encodes the body of a PutResponse. */
export function encodePutBody(prevKv: Buffer | null): Buffer {
  if (prevKv === null) return EMPTY_BODY;
  const body = Buffer.allocUnsafe(delimitedSize(prevKv.length));
  writeDelimited(body, 0, KV_TAG, prevKv);
  return body;
}

/** A large response is encoded in parts. A part is finished when it reaches this size. */
const ENCODE_AFTER_BYTES = 256 * 1024;

/**
 * Builds a DeleteRangeResponse. It does not keep an object per key, because those objects would
 * fill the heap.
 */
export class DeleteRangeBody {
  readonly #parts: Buffer[] = [];
  #writer: WireWriter | null = null;

  addPrevKv(kv: Buffer): void {
    this.#writer ??= new WireWriter();
    if (this.#writer.content(3, kv).position < ENCODE_AFTER_BYTES) return;
    this.#parts.push(this.#writer.finish());
    this.#writer = null;
  }

  *finish(deleted: number): Steps<Buffer> {
    if (deleted === 0) return EMPTY_BODY;
    const count = new WireWriter().int53(2, deleted).finish();
    if (this.#writer !== null) this.#parts.push(this.#writer.finish());
    return this.#parts.length === 0 ? count : yield* joinInSteps([count, ...this.#parts]);
  }
}

/** Encodes a repeated field with any number of items. */
export function* encodeInSteps<T>(
  items: readonly T[],
  write: (writer: WireWriter, item: T) => void,
  budget: StepBudget,
): Steps<Buffer> {
  const parts: Buffer[] = [];
  let writer = new WireWriter();
  for (const item of items) {
    const { position } = writer;
    write(writer, item);
    budget.spend(writer.position - position);
    if (!budget.isOver) continue;
    parts.push(writer.finish());
    writer = new WireWriter();
    yield;
  }
  return yield* joinInSteps([...parts, writer.finish()]);
}

/** For each kind of request, the number of the field in ResponseOp that holds its response. */
const RESPONSE_OP_FIELD = { requestRange: 1, requestPut: 2, requestDeleteRange: 3, requestTxn: 4 };

const SUCCEEDED = Buffer.from([fieldTag(2, VARINT), 1]);

/**
 * Builds a TxnResponse. Collects its parts and copies them once at the end, because transactions
 * can be large and deeply nested.
 */
export class TxnBody {
  readonly #parts: Uint8Array[] = [];
  #size = 0;

  constructor(succeeded: boolean) {
    if (succeeded) this.#add(SUCCEEDED);
  }

  /**
   * @param revision the revision to put in the header of the operation's response. That header has
   *   no other fields
   */
  addResponse(kind: keyof typeof RESPONSE_OP_FIELD, revision: number, body: Uint8Array): void {
    this.#add(responsePrefix(RESPONSE_OP_FIELD[kind], revision, body.length));
    this.#add(body);
  }

  /** A nested transaction has an empty header, as in etcd. */
  addNested(body: TxnBody): void {
    this.#add(responsePrefix(RESPONSE_OP_FIELD.requestTxn, 0, body.#size));
    for (const part of body.#parts) this.#add(part);
  }

  finish(): Steps<Buffer> {
    return joinInSteps(this.#parts);
  }

  #add(part: Uint8Array): void {
    this.#parts.push(part);
    this.#size += part.length;
  }
}

/**
 * Returns the bytes that precede the body of one operation's response: the tag and length of the
 * ResponseOp, the tag and length of the response in it, and the header of that response.
 */
function responsePrefix(field: number, revision: number, bodyBytes: number): Buffer {
  const headerBytes = revision === 0 ? 0 : 1 + varintSize(revision);
  const memberBytes = delimitedSize(headerBytes) + bodyBytes;
  const operationBytes = delimitedSize(memberBytes);
  const prefix = Buffer.allocUnsafe(delimitedSize(operationBytes) - bodyBytes);
  prefix[0] = fieldTag(3, DELIMITED);
  let position = writeVarint(prefix, 1, operationBytes);
  prefix[position++] = fieldTag(field, DELIMITED);
  position = writeVarint(prefix, position, memberBytes);
  prefix[position++] = fieldTag(1, DELIMITED);
  position = writeVarint(prefix, position, headerBytes);
  if (revision !== 0) {
    prefix[position++] = fieldTag(3, VARINT);
    writeVarint(prefix, position, revision);
  }
  return prefix;
}
