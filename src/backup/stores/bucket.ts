import { subtle } from 'node:crypto';
import { open } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { AwsV4Signer } from 'aws4fetch';
import { asError, RaftkvError } from '../../lib/errors.js';
import { sendRequest } from '../../lib/http.js';
import { DISCARD_UPLOAD_MS } from '../../lib/limits.js';
import { onAbort } from '../../lib/on-abort.js';
import type { BackupStore, StoredFile } from './store.js';

/** One part at a time is in memory. S3 allows 10,000 parts, and so 78 GiB. */
const PART_BYTES = 8 * 1024 * 1024;
/** A request fails when the store is silent for this time. */
const SILENCE_MS = 20_000;
/** The time for a request with a body, whose progress is not known. */
const UPLOAD_MS = 120_000;
/** The pauses before a request is repeated. S3 expects that clients repeat after a status 5xx. */
const RETRY_PAUSES_MS = [200, 1_000];

/** A request to the S3 store of the backups has failed. */
class BucketError extends RaftkvError {
  readonly code = 'STORAGE_BUCKET';

  /** @param status of HTTP. Undefined if there was no valid response */
  constructor(
    problem: string,
    readonly status?: number,
  ) {
    super(`${problem}; check the bucket, its permissions and the AWS_ variables`);
  }

  /** The same request may succeed a moment later. */
  get isTransient(): boolean {
    return this.status === undefined || this.status === 429 || this.status >= 500;
  }
}

export interface BucketAccess {
  readonly bucket: string;
  /** The URL to which the key of an object is appended. Ends with a slash. */
  readonly bucketUrl: string;
  readonly region: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

interface Request {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** Of a file. Without it, the request is for the bucket. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
  /** Default: that of the store. */
  readonly signal?: AbortSignal;
}

/** Reads a successful response. @param onData restarts the time limit */
type Reader = (response: IncomingMessage, onData: () => void) => Promise<string>;

/**
 * Backups in a bucket of an S3-compatible store. The store verifies the SHA-256 of each request.
 * Methods throw BucketError, or the reason of the signal.
 */
export class BackupBucket implements BackupStore {
  readonly #access: BucketAccess;

  /** @param prefix empty, or ends with a slash */
  constructor(
    access: BucketAccess,
    private readonly prefix: string,
    private readonly signal: AbortSignal,
  ) {
    this.#access = access;
  }

  locationOf(name: string): string {
    return `s3://${this.#access.bucket}/${this.prefix}${name}`;
  }

  async list(): Promise<StoredFile[]> {
    const { prefix } = this;
    const files: StoredFile[] = [];
    const tokens = new Set<string>();
    let query: Record<string, string> = { 'list-type': '2', delimiter: '/', prefix };
    for (;;) {
      const page = await this.#send({ method: 'GET', query });
      // The answer of some other web server must not count as an empty bucket.
      this.#require(page, 'ListBucketResult', '');
      for (const object of elementsOf(page, 'Contents')) {
        files.push({
          name: textOf(object, 'Key').slice(prefix.length),
          modifiedTime: Date.parse(textOf(object, 'LastModified')) || 0,
          sizeBytes: Number(textOf(object, 'Size')),
        });
      }
      if (textOf(page, 'IsTruncated') !== 'true') return files;
      const token = this.#require(page, 'NextContinuationToken', '');
      // A store or proxy that ignores the token would fill the memory of the member.
      if (tokens.has(token)) throw this.#error('', 'the listing repeats a page');
      tokens.add(token);
      query = { ...query, 'continuation-token': token };
    }
  }

  async write(name: string, chunks: AsyncIterable<Buffer>): Promise<number> {
    let uploadId: string | null = null;
    let sizeBytes = 0;
    const tags: string[] = [];
    try {
      for await (const body of partsOf(chunks)) {
        sizeBytes += body.length;
        // Only the last part is short, so this is the whole backup.
        if (sizeBytes < PART_BYTES) {
          await this.#send({ method: 'PUT', name, body });
          continue;
        }
        uploadId ??= await this.#beginUpload(name);
        const query = { partNumber: String(tags.length + 1), uploadId };
        tags.push(await this.#send({ method: 'PUT', name, query, body }, readTag));
      }
      if (uploadId !== null) await this.#completeUpload(name, uploadId, tags);
      return sizeBytes;
    } catch (thrown) {
      if (uploadId !== null) await this.#discardUpload(name, uploadId);
      throw thrown;
    }
  }

  async remove(name: string): Promise<void> {
    await this.#send({ method: 'DELETE', name }).catch((thrown: unknown) => {
      // Amazon reports success for a missing object, some other stores do not.
      if (!(thrown instanceof BucketError && thrown.status === 404)) throw thrown;
    });
  }

  fetch(name: string, copyPath: string): Promise<string> {
    return this.#send({ method: 'GET', name }, async (response, onData) => {
      const file = await open(copyPath, 'w', 0o600);
      try {
        for await (const chunk of response) {
          await file.writeFile(chunk as Uint8Array);
          onData();
        }
      } finally {
        await file.close();
      }
      return copyPath;
    });
  }

  async #beginUpload(name: string): Promise<string> {
    const begun = await this.#send({ method: 'POST', name, query: { uploads: '' } });
    return this.#require(begun, 'UploadId', name);
  }

  async #completeUpload(name: string, uploadId: string, tags: readonly string[]): Promise<void> {
    const parts = tags.map(
      (tag, place) => `<Part><PartNumber>${place + 1}</PartNumber><ETag>${tag}</ETag></Part>`,
    );
    const body = Buffer.from(
      `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`,
    );
    const result = await this.#send({ method: 'POST', name, query: { uploadId }, body });
    // This request can fail with the status 200.
    this.#require(result, 'CompleteMultipartUploadResult', name);
  }

  /** Never rejects: the error of the upload says what is wrong, and its parts are not listed. */
  async #discardUpload(name: string, uploadId: string): Promise<void> {
    const signal = AbortSignal.timeout(DISCARD_UPLOAD_MS);
    const request = { method: 'DELETE', name, query: { uploadId }, signal } as const;
    await this.#send(request).catch(() => undefined);
  }

  /** The text of an element that the response for the file `name` must have. */
  #require(xml: string, element: string, name: string): string {
    const text = textOf(xml, element);
    if (text !== '') return text;
    const found = codeOf(xml) || 'is this an S3 server?';
    throw this.#error(name, `the response has no ${element} (${found})`);
  }

  async #send(request: Request, read: Reader = readText): Promise<string> {
    const { signal = this.signal } = request;
    for (const pauseMs of RETRY_PAUSES_MS) {
      try {
        return await this.#sendOnce(request, read);
      } catch (thrown) {
        if (!(thrown instanceof BucketError && thrown.isTransient)) throw thrown;
      }
      await sleep(pauseMs, undefined, { signal });
    }
    return this.#sendOnce(request, read);
  }

  async #sendOnce(request: Request, read: Reader): Promise<string> {
    const { method, name = '', body, signal = this.signal } = request;
    const limitMs = body === undefined ? SILENCE_MS : UPLOAD_MS;
    const ending = new AbortController();
    const timer = setTimeout(() => ending.abort(new Error(`silent for ${limitMs} ms`)), limitMs);
    const forget = onAbort(signal, () => ending.abort());
    try {
      const { url, headers } = await this.#sign(request);
      const options = { method, headers: Object.fromEntries(headers), body, signal: ending.signal };
      const response = await sendRequest(url, options);
      const { statusCode: status = 0 } = response;
      if (status < 300) return await read(response, () => timer.refresh());
      // The rest of the body can repeat the request, with its session token.
      const code = codeOf(await readText(response));
      throw this.#error(name, `${method} has failed with ${status} ${code}`.trimEnd(), status);
    } catch (thrown) {
      signal.throwIfAborted();
      // An error with a system call is one of the local disk.
      if (thrown instanceof BucketError || 'syscall' in asError(thrown)) throw thrown;
      const reason: NodeJS.ErrnoException = asError(
        ending.signal.reason ?? asError(thrown).cause ?? thrown,
      );
      throw this.#error(name, `${method} has failed: ${reason.message || reason.code}`);
    } finally {
      clearTimeout(timer);
      forget();
    }
  }

  async #sign({ method, name, query = {}, body = Buffer.alloc(0) }: Request) {
    const key = name === undefined ? '' : this.prefix + name;
    const path = key.split('/').map(encodeURIComponent).join('/');
    const pairs = Object.entries(query).map((pair) => pair.map(encodeURIComponent).join('='));
    const url = this.#access.bucketUrl + path + (pairs.length > 0 ? `?${pairs.join('&')}` : '');
    // In another thread, so that the member goes on.
    const hash = Buffer.from(await subtle.digest('SHA-256', body)).toString('hex');
    const headers = { 'x-amz-content-sha256': hash };
    return new AwsV4Signer({ ...this.#access, service: 's3', method, url, headers }).sign();
  }

  #error(name: string, problem: string, status?: number): BucketError {
    const { origin } = new URL(this.#access.bucketUrl);
    return new BucketError(`${this.locationOf(name)} at ${origin}: ${problem}`, status);
  }
}

async function readTag(response: IncomingMessage): Promise<string> {
  await readText(response);
  return response.headers.etag ?? '';
}

/** All parts but the last have PART_BYTES: some stores require equal sizes. */
async function* partsOf(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  let pending: Buffer[] = [];
  let pendingBytes = 0;
  for await (const chunk of chunks) {
    pending.push(chunk);
    pendingBytes += chunk.length;
    while (pendingBytes >= PART_BYTES) {
      const all = Buffer.concat(pending);
      pending = [all.subarray(PART_BYTES)];
      pendingBytes -= PART_BYTES;
      yield all.subarray(0, PART_BYTES);
    }
  }
  if (pendingBytes > 0) yield Buffer.concat(pending);
}

/** The contents of all elements with this name. In S3, none contains another one of its name. */
function elementsOf(xml: string, name: string): string[] {
  const element = new RegExp(`<${name}(?: [^>]*)?>(.*?)</${name}>`, 'gs');
  return [...xml.matchAll(element)].map(([, content = '']) => content);
}

const ENTITIES: Record<string, string> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** Empty if there is no such element. */
function textOf(xml: string, name: string): string {
  const [content = ''] = elementsOf(xml, name);
  return content.replace(/&(#?)(\w+);/g, (entity, isNumber: string, text: string) =>
    isNumber ? String.fromCodePoint(Number(`0${text}`)) : (ENTITIES[text] ?? entity),
  );
}

/** The code of an error, such as `AccessDenied`. */
function codeOf(xml: string): string {
  return /<Code>(\w{1,64})</.exec(xml)?.[1] ?? '';
}
