import { createHash } from 'node:crypto';
import { stringify } from 'node:querystring';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type * as Sdk from '@aws-sdk/client-s3';
import { ConfigError } from '../../config/errors.js';
import { asError } from '../../lib/errors.js';
import { sendRequest } from '../../lib/http.js';
import { loadSdk, type SharedFiles } from './aws-sdk.js';
import { proxyFor, readVariable } from './proxy.js';

/** A request fails if the store sends nothing for this long. */
const SILENCE_MS = 20_000;
/**
 * Replaces SILENCE_MS for a request that has a body. This timeout is longer because megabytes of
 * the body can still be in network buffers after the last write, and the store does not respond
 * until it has received them.
 */
const UPLOAD_SILENCE_MS = 120_000;
/** A body is hashed and sent in slices of this size. */
const SLICE_BYTES = 256 * 1024;
/**
 * The size limit for every response except the download of a backup. A page of a listing is about a
 * tenth of this size.
 */
const MAX_TEXT_BYTES = 4 * 1024 * 1024;

/** The fields of an SDK request that this module uses. */
interface SdkRequest {
  readonly method: string;
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query: Record<string, string>;
  readonly headers: Record<string, string>;
  readonly body?: Buffer | string;
}

/**
 * All stores share one client while its settings stay the same. Stores are opened often, and a new
 * client would have to fetch the credentials of an IAM role again.
 */
let shared: { readonly client: Sdk.S3; readonly settings: string } | undefined;

/**
 * Returns a function that gives the client for the next request. That function reads the shared
 * files of AWS each time, because an agent may replace the temporary keys in them, and a client
 * keeps the keys that it has first read from a file.
 *
 * @throws ConfigError if a variable is invalid or the SDK is missing
 */
export function s3ClientProvider(): () => Promise<Sdk.S3> {
  const options = readOptions();
  const { config } = loadSdk();
  const variables = { ...process.env };
  return async () => {
    const files = await config.loadSharedConfigFiles({ ignoreCache: true });
    const settings = JSON.stringify([variables, files]);
    if (shared?.settings !== settings) shared = { client: createClient(options, files), settings };
    return shared.client;
  };
}

/**
 * Reads the options of the client from the environment. If the variables contain no access keys,
 * the SDK looks for credentials itself. Error messages never show the value of a variable.
 */
function readOptions(): Sdk.S3ClientConfig {
  const endpoint = readVariable('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
  if (endpoint && !(/^https?:\/\/[^@?#]+$/.test(endpoint) && URL.canParse(endpoint))) {
    throw new ConfigError(
      'AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL: ' +
        'expected a URL such as https://HOST:PORT, without a user or a query',
    );
  }
  const style = readVariable('AWS_S3_ADDRESSING_STYLE') ?? (endpoint ? 'path' : 'virtual');
  if (style !== 'path' && style !== 'virtual') {
    throw new ConfigError('AWS_S3_ADDRESSING_STYLE: expected path or virtual');
  }
  const region = readVariable('AWS_REGION', 'AWS_DEFAULT_REGION');
  const credentials = readKeys();
  return {
    ...(endpoint && { endpoint }),
    ...(region && { region }),
    ...(credentials && { credentials }),
    forcePathStyle: style === 'path',
  };
}

function createClient(options: Sdk.S3ClientConfig, files: SharedFiles): Sdk.S3 {
  // The SDK would read the default profile too. But without a region there, it would wait for the
  // metadata service of EC2, and fail on any other machine.
  const profile = { ...files.configFile['default'], ...files.credentialsFile['default'] };
  const defaultRegion = readVariable('AWS_PROFILE') ? undefined : profile['region'] || 'us-east-1';
  const client = new (loadSdk().S3)({
    ...(defaultRegion && { region: defaultRegion }),
    ...options,
    // BackupBucket repeats requests itself, because the SDK neither retries an interrupted download
    // nor takes new keys from a file. `RequestError.isTransient` applies the rules of the SDK.
    maxAttempts: 1,
    // Many S3-compatible stores do not support the newer checksums or the `Expect: 100-continue`
    // header.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
    requestHandler: { handle },
  });
  client.middlewareStack.add(
    (next) => async (call) => {
      const request = call.request as SdkRequest;
      const region = await client.config.region();
      await addChecksums(request);
      return next(call).catch((thrown: unknown) => {
        throw new RequestError(request, region, thrown);
      });
    },
    { step: 'build' },
  );
  return client;
}

/**
 * Reads the access keys from the environment. This is not left to the SDK, which would keep a
 * trailing newline in a secret, and would ignore a key pair of which only one half is set.
 */
function readKeys() {
  const accessKeyId = readVariable('AWS_ACCESS_KEY_ID');
  const secretAccessKey = readVariable('AWS_SECRET_ACCESS_KEY');
  const sessionToken = readVariable('AWS_SESSION_TOKEN');
  if (!accessKeyId && !secretAccessKey) return undefined;
  if (accessKeyId && secretAccessKey) {
    return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
  }
  throw new ConfigError(
    'access to a bucket needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or an IAM role',
  );
}

/**
 * A request to the store has failed. Any other type of error from the SDK means that the SDK could
 * not get credentials.
 */
export class RequestError extends Error {
  /** The HTTP status, or undefined if there was no response. */
  readonly status: number | undefined;
  /** The error code of S3, such as `NoSuchUpload`, or undefined if the response has none. */
  readonly s3Code: string | undefined;
  /**
   * Whether the same request may succeed when it is retried. The SDK has by then corrected its
   * clock, or dropped the expired keys of a role.
   */
  readonly isTransient: boolean;

  /** @param region the region for which the request was signed */
  constructor(request: SdkRequest, region: string, thrown: unknown) {
    const url = toUrl(request);
    const proxy = proxyFor(url);
    const way = proxy ? `${url.origin} through ${proxy.origin}` : url.origin;
    const error: Error & Partial<Sdk.S3ServiceException> = asError(thrown);
    const status = error.$metadata?.httpStatusCode;
    // If the error has no `$fault`, the SDK could not parse the response.
    const explanation = error.$fault
      ? `${error.name}: ${error.message}`
      : '(is this an S3 server?)';
    const reason = status ? `${status} ${explanation}` : describeCause(error);
    const bucketRegion = error.$response?.headers['x-amz-bucket-region'] ?? region;
    const advice =
      bucketRegion === region
        ? ''
        : ` (the bucket is in the region ${bucketRegion}, not ${region}: set AWS_REGION)`;
    super(`the ${request.method} request to ${way} failed with ${reason}${advice}`);
    this.status = status;
    this.s3Code = error.$fault && error.name;
    const { retry } = loadSdk();
    this.isTransient =
      retry.isTransientError(error) ||
      retry.isThrottlingError(error) ||
      // The SDK does not know all failures of `handle`, or the statuses of other stores.
      status === undefined ||
      status >= 500 ||
      // The credentials file may have new keys by the next attempt.
      this.s3Code === 'ExpiredToken' ||
      // The upload was cut off or damaged on its way. R2 asks clients to retry these.
      this.s3Code === 'ClientDisconnect' ||
      this.s3Code === 'BadDigest';
  }
}

/** The innermost cause of an error, such as `connect ECONNREFUSED 10.0.0.7:9000`. */
function describeCause(thrown: unknown): string {
  const { cause, message, code = '' }: NodeJS.ErrnoException = asError(thrown);
  return cause ? describeCause(cause) : message || code;
}

/**
 * Adds a header with the MD5 of the body, because the SDK does not send one. Buckets with Object
 * Lock require a checksum, and MD5 is the only one that all stores support. The SHA-256 for the
 * signature is also computed here, because the SDK would block the event loop while computing it.
 */
async function addChecksums({ body, headers }: SdkRequest): Promise<void> {
  if (body === undefined) return;
  const [md5, sha256] = [createHash('md5'), createHash('sha256')];
  for (const slice of slices(body)) {
    md5.update(slice);
    sha256.update(slice);
    await nextTurn();
  }
  headers['content-md5'] = md5.digest('base64');
  headers['x-amz-content-sha256'] = sha256.digest('hex');
}

/**
 * Sends the SDK's requests to S3 and STS. It replaces the SDK's own handler, which neither
 * limits the size of a response nor removes the credentials that an error response echoes.
 */
async function handle(request: SdkRequest, { abortSignal }: { abortSignal?: AbortSignal } = {}) {
  const { method, headers, body, query } = request;
  const url = toUrl(request);
  const limitMs = body === undefined ? SILENCE_MS : UPLOAD_SILENCE_MS;
  const silence = new AbortController();
  const timer = setTimeout(
    () => silence.abort(new Error(`no response for ${limitMs} ms`)),
    limitMs,
  );
  timer.unref();
  const response = await sendRequest(url, {
    method,
    headers,
    body: body === undefined ? undefined : slices(body, () => timer.refresh()),
    proxy: proxyFor(url),
    signal: abortSignal ? AbortSignal.any([abortSignal, silence.signal]) : silence.signal,
  });
  response.once('close', () => clearTimeout(timer));

  async function* chunks(limitBytes: number): AsyncIterable<Buffer> {
    let sizeBytes = 0;
    try {
      for await (const chunk of response as AsyncIterable<Buffer>) {
        sizeBytes += chunk.length;
        if (sizeBytes > limitBytes) throw new Error(`the response exceeds ${limitBytes} bytes`);
        timer.refresh();
        yield chunk;
      }
    } catch (cause) {
      silence.signal.throwIfAborted();
      throw new Error('the response is incomplete', { cause });
    }
  }
  const { statusCode = 0 } = response;
  const answer = (content: AsyncIterable<Buffer> | string) => {
    const stream = Readable.from(content, { objectMode: false });
    return { response: { statusCode, headers: response.headers, body: stream } };
  };
  if (statusCode < 300 && query['x-id'] === 'GetObject') return answer(chunks(Infinity));
  const xml = await text(chunks(MAX_TEXT_BYTES));
  return answer(statusCode < 300 ? xml : withoutSecrets(xml, request));
}

/** Removes secrets from an error response, which can echo the credentials of the request. */
function withoutSecrets(xml: string, { headers, body }: SdkRequest): string {
  const secrets = [
    /Credential=([^/]+)/.exec(headers['authorization'] ?? '')?.[1],
    headers['x-amz-security-token'],
    typeof body === 'string' && new URLSearchParams(body).get('WebIdentityToken'),
  ];
  return secrets.reduce<string>(
    (rest, secret) => (secret ? rest.replaceAll(secret, '...') : rest),
    xml,
  );
}

function toUrl({ protocol, hostname, port, path, query }: SdkRequest): URL {
  const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ''}${path}`);
  url.search = stringify(query);
  return url;
}

function* slices(body: Buffer | string, onSlice?: () => void): Iterable<Buffer> {
  const bytes = typeof body === 'string' ? Buffer.from(body) : body;
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
    onSlice?.();
    yield bytes.subarray(at, at + SLICE_BYTES);
  }
}
