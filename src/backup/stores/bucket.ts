import { createHash, subtle } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { AwsV4Signer } from 'aws4fetch';
import { ConfigError } from '../../config/errors.js';
import { asError, RaftkvError } from '../../lib/errors.js';
import { sendRequest } from '../../lib/http.js';
import { DISCARD_UPLOAD_MS } from '../../lib/limits.js';
import { onAbort } from '../../lib/on-abort.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import { elementsOf, explanationOf, readText, textOf, Variables } from './aws.js';
import { type AccessKeys, type Credentials, credentialsOf } from './credentials.js';
import { PART_BYTES, Parts } from './parts.js';
import {
  type FileReader,
  type FileStore,
  type ListedFile,
  type StoredFile,
  UnverifiedBackupError,
} from './store.js';

/** A request fails when the store is silent for this time. */
const SILENCE_MS = 20_000;
/** The same for a request with a body, of which buffers on the way can hide megabytes. */
const UPLOAD_SILENCE_MS = 120_000;
/** A body is hashed and sent in slices of this size. */
const SLICE_BYTES = 256 * 1024;
/** The pauses before a request is repeated. S3 expects that clients repeat after a status 5xx. */
const RETRY_PAUSES_MS = [200, 1_000];
/** The limit for all pages of a listing, which is enough for the highest --backup-retention. */
const MAX_LISTING_BYTES = 64 * 1024 * 1024;
/** Each page counts as at least this, so that their number is limited too. */
const MIN_PAGE_BYTES = 32 * 1024;
/** Listed names become parts of paths and URLs, so they must not lead out of their folder. */
const NOT_A_FILE_NAME = /[/\\]|^\.{0,2}$/;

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
 * Files in a bucket of an S3-compatible store. The store verifies the SHA-256 of each request.
 * Methods throw BucketError, or the reason of the signal.
 */
export class BackupBucket implements FileStore {
  readonly isLocal = false;
  /** The URL to which the key of an object is appended. Ends with a slash. */
  readonly url: URL;
  readonly #region: string;
  readonly #proxy: URL | undefined;
  readonly #credentials: Credentials;

  /**
   * @param prefix empty, or ends with a slash
   * @throws ConfigError
   */
  constructor(
    private readonly bucket: string,
    private readonly prefix: string,
    environment: NodeJS.ProcessEnv,
    private readonly signal: AbortSignal,
  ) {
    const variables = new Variables(environment);
    this.url = bucketUrlOf(bucket, variables);
    this.#region = variables.region;
    this.#proxy = variables.proxyFor(this.url);
    this.#credentials = credentialsOf(variables);
  }

  locationOf(name: string): string {
    return `s3://${this.bucket}/${this.prefix}${name}`;
  }

  async list(): Promise<StoredFile[]> {
    const { prefix } = this;
    const files: StoredFile[] = [];
    const tokens = new Set<string>();
    let query: Record<string, string> = { 'list-type': '2', delimiter: '/', prefix };
    for (let listedBytes = 0; listedBytes < MAX_LISTING_BYTES;) {
      const page = await this.#send({ method: 'GET', query });
      listedBytes += Math.max(page.length, MIN_PAGE_BYTES);
      // The answer of some other web server must not count as an empty bucket.
      this.#require(page, 'ListBucketResult', '');
      for (const object of elementsOf(page, 'Contents')) {
        const key = textOf(object, 'Key');
        if (!key.startsWith(prefix)) throw this.#error('', 'the listing ignores the prefix');
        const name = key.slice(prefix.length);
        if (NOT_A_FILE_NAME.test(name)) continue;
        files.push({
          name,
          modifiedTime: Date.parse(textOf(object, 'LastModified')) || 0,
          sizeBytes: Number(textOf(object, 'Size')),
        });
      }
      if (textOf(page, 'IsTruncated') !== 'true') return files;
      const token = this.#require(page, 'NextContinuationToken', '');
      if (tokens.has(token)) throw this.#error('', 'the listing repeats a page');
      tokens.add(token);
      query = { ...query, 'continuation-token': token };
    }
    throw this.#error('', `the listing has not ended after ${files.length} files`);
  }

  async write(
    name: string,
    chunks: AsyncIterable<Buffer>,
    _expectedBytes: number,
    verify: FileReader,
  ): Promise<number> {
    const sizeBytes = await this.#upload(name, new Parts(chunks));
    try {
      await this.read({ name, sizeBytes }, verify);
      return sizeBytes;
    } catch (cause) {
      // After a failed download it may be good, and the only backup there is.
      if (cause instanceof SnapshotStreamError) await this.#discard(name, {});
      const { message } = asError(cause);
      throw new UnverifiedBackupError(`${this.locationOf(name)} cannot be read back: ${message}`);
    }
  }

  async remove(name: string): Promise<void> {
    await this.#send({ method: 'DELETE', name }).catch((thrown: unknown) => {
      // Amazon reports success for a missing object, some other stores do not.
      if (!(thrown instanceof BucketError && thrown.status === 404)) throw thrown;
    });
  }

  /** A download with another length than the listing has failed, whatever its status is. */
  async read({ name, sizeBytes }: ListedFile, reader: FileReader): Promise<void> {
    const wrongLength = (bytes: number): BucketError =>
      this.#error(name, `the download has ${bytes} bytes, expected ${sizeBytes}`);
    async function* chunksOf(response: IncomingMessage, onData: () => void) {
      let bytes = 0;
      for await (const chunk of response as AsyncIterable<Buffer>) {
        bytes += chunk.length;
        if (bytes > sizeBytes) break;
        yield chunk;
        onData();
      }
      if (bytes !== sizeBytes) throw wrongLength(bytes);
    }
    await this.#send({ method: 'GET', name }, async (response, onData) => {
      const announced = Number(response.headers['content-length'] ?? sizeBytes);
      if (announced !== sizeBytes) throw wrongLength(announced);
      await reader(chunksOf(response, onData));
      return '';
    });
  }

  /** @returns the size */
  async #upload(name: string, parts: Parts): Promise<number> {
    let body = await parts.next();
    if (body.length < PART_BYTES) {
      await this.#send({ method: 'PUT', name, body });
      return body.length;
    }
    const begun = await this.#send({ method: 'POST', name, query: { uploads: '' } });
    const uploadId = this.#require(begun, 'UploadId', name);
    const tags: string[] = [];
    let sizeBytes = 0;
    try {
      for (; body.length > 0; body = await parts.next()) {
        const query = { partNumber: String(tags.length + 1), uploadId };
        tags.push(await parts.during(this.#send({ method: 'PUT', name, query, body }, readTag)));
        sizeBytes += body.length;
      }
      await this.#completeUpload(name, uploadId, tags);
      return sizeBytes;
    } catch (thrown) {
      await this.#discard(name, { uploadId });
      throw thrown;
    }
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

  /** Removes an upload or an object, also during a stop. Never rejects: the first error counts. */
  async #discard(name: string, query: Record<string, string>): Promise<void> {
    const signal = AbortSignal.timeout(DISCARD_UPLOAD_MS);
    await this.#send({ method: 'DELETE', name, query, signal }).catch(() => undefined);
  }

  /** The text of an element that the response for the file `name` must have. */
  #require(xml: string, element: string, name: string): string {
    const text = textOf(xml, element);
    if (text !== '') return text;
    const found = explanationOf(xml, []) || 'is this an S3 server?';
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
    const keys = await this.#credentials(signal).catch((thrown: unknown) => {
      signal.throwIfAborted();
      throw this.#error(name, asError(thrown).message);
    });
    const { url, headers } = await this.#sign(request, keys);
    const limitMs = body === undefined ? SILENCE_MS : UPLOAD_SILENCE_MS;
    const ending = new AbortController();
    const timer = setTimeout(() => ending.abort(new Error(`silent for ${limitMs} ms`)), limitMs);
    const onData = (): unknown => timer.refresh();
    const forget = onAbort(signal, () => ending.abort());
    try {
      const response = await sendRequest(url, {
        method,
        headers,
        body: body && slicesOf(body, onData),
        proxy: this.#proxy,
        signal: ending.signal,
      });
      const { statusCode: status = 0 } = response;
      if (status < 300) return await read(response, onData);
      const secrets = [keys.secretAccessKey, keys.sessionToken, keys.accessKeyId];
      const explanation = explanationOf(await readText(response), secrets);
      throw this.#error(name, `${method} has failed with ${status} ${explanation}`.trim(), status);
    } catch (thrown) {
      const error = asError(thrown);
      const reason: NodeJS.ErrnoException = asError(ending.signal.reason ?? error.cause ?? error);
      ending.abort();
      signal.throwIfAborted();
      // An error with a system call is one of the local disk.
      if (error instanceof RaftkvError || 'syscall' in error) throw error;
      throw this.#error(name, `${method} has failed: ${reason.message || reason.code}`);
    } finally {
      clearTimeout(timer);
      forget();
    }
  }

  async #sign({ method, name, query = {}, body }: Request, keys: AccessKeys) {
    const key = name === undefined ? '' : this.prefix + name;
    const path = key.split('/').map(encodeURIComponent).join('/');
    const pairs = Object.entries(query).map((pair) => pair.map(encodeURIComponent).join('='));
    const url = this.url.href + path + (pairs.length > 0 ? `?${pairs.join('&')}` : '');
    // In another thread, so that the member goes on.
    const hash = await subtle.digest('SHA-256', body ?? Buffer.alloc(0));
    const headers = {
      'x-amz-content-sha256': Buffer.from(hash).toString('hex'),
      ...(body && { 'content-length': String(body.length), 'content-md5': await md5Of(body) }),
    };
    const options = { ...keys, service: 's3', region: this.#region, method, url, headers };
    const signed = await new AwsV4Signer(options).sign();
    return { url: signed.url, headers: Object.fromEntries(signed.headers) };
  }

  #error(name: string, problem: string, status?: number): BucketError {
    const way = this.#proxy ? `${this.url.origin} through ${this.#proxy.origin}` : this.url.origin;
    return new BucketError(`${this.locationOf(name)} at ${way}: ${problem}`, status);
  }
}

/** Amazon has the bucket in the host name, most other stores in the path. @throws ConfigError */
function bucketUrlOf(bucket: string, variables: Variables): URL {
  const endpoint = variables.endpointOf('s3');
  // The certificate of Amazon does not cover a name with further dots.
  const usual = endpoint || bucket.includes('.') ? 'path' : 'virtual';
  const style = variables.text('AWS_S3_ADDRESSING_STYLE') ?? usual;
  const { protocol, host, hostname, pathname } = endpoint ?? variables.amazonUrlOf('s3');
  const path = pathname.replace(/\/*$/, '/');
  if (style === 'path') return new URL(`${protocol}//${host}${path}${bucket}/`);
  if (style === 'virtual' && !isIP(hostname) && !hostname.startsWith('[')) {
    return new URL(`${protocol}//${bucket}.${host}${path}`);
  }
  throw new ConfigError(
    'AWS_S3_ADDRESSING_STYLE: expected path, or virtual with a host name in AWS_ENDPOINT_URL',
  );
}

function* slicesOf(body: Buffer, onSlice?: () => void): Iterable<Buffer> {
  for (let at = 0; at < body.length; at += SLICE_BYTES) {
    onSlice?.();
    yield body.subarray(at, at + SLICE_BYTES);
  }
}

/** Buckets with Object Lock require a checksum, and this is the one that all stores know. */
async function md5Of(body: Buffer): Promise<string> {
  const hash = createHash('md5');
  for (const slice of slicesOf(body)) {
    hash.update(slice);
    await nextTurn();
  }
  return hash.digest('base64');
}

async function readTag(response: IncomingMessage): Promise<string> {
  await readText(response);
  return response.headers.etag ?? '';
}
