import { ConfigError } from '../../config/errors.js';
import { parseS3Url } from '../../config/urls.js';
import { BackupFolder } from './folder.js';
import type { BackupStore } from './store.js';

/**
 * Opens a folder, or a prefix of a bucket with the variables of AWS. It sends no request. The code
 * for S3 is loaded only when it is used.
 *
 * @param location a path, or an `s3://` URL that ends with a slash
 * @param signal cancels all requests to a bucket
 * @throws ConfigError
 */
export async function openBackupStore(location: string, signal: AbortSignal): Promise<BackupStore> {
  const url = parseS3Url(location);
  if (url === null) return new BackupFolder(location);
  const access = bucketAccess(url.bucket, process.env);
  const { BackupBucket } = await import('./bucket.js');
  return new BackupBucket(access, url.key, signal);
}

/** Finds a mistake in the variables of AWS before a member starts. @throws ConfigError */
export function checkBackupLocation(location: string): void {
  const url = parseS3Url(location);
  if (url !== null) bucketAccess(url.bucket, process.env);
}

/** Reads the standard variables of AWS. No error shows their values. @throws ConfigError */
export function bucketAccess(bucket: string, environment: NodeJS.ProcessEnv) {
  const read = (...names: string[]): string | undefined => {
    const name = names.find((one) => environment[one]?.trim());
    const value = name && environment[name]?.trim();
    if (value === undefined || /^[!-~]+$/.test(value)) return value;
    throw new ConfigError(`${name} contains a space or a character that is not ASCII`);
  };
  const accessKeyId = read('AWS_ACCESS_KEY_ID');
  const secretAccessKey = read('AWS_SECRET_ACCESS_KEY');
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    throw new ConfigError(
      `s3://${bucket} needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY`,
    );
  }
  const sessionToken = read('AWS_SESSION_TOKEN');
  const region = read('AWS_REGION', 'AWS_DEFAULT_REGION') ?? 'us-east-1';
  const bucketUrl = bucketUrlOf(bucket, region, read('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'));
  const keys = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
  return { bucket, bucketUrl, region, ...keys };
}

function bucketUrlOf(bucket: string, region: string, endpoint: string | undefined): string {
  if (endpoint === undefined) {
    if (!/^[a-z0-9-]+$/.test(region)) {
      throw new ConfigError('AWS_REGION: expected a region such as eu-west-1');
    }
    const host = `s3.${region}.amazonaws.com`;
    // The certificate of Amazon does not cover a name with further dots.
    return bucket.includes('.') ? `https://${host}/${bucket}/` : `https://${bucket}.${host}/`;
  }
  if (!/^https?:\/\/[^@?#]+$/.test(endpoint) || !URL.canParse(endpoint)) {
    throw new ConfigError(
      'AWS_ENDPOINT_URL: expected a URL such as https://HOST:PORT, without a user or a query',
    );
  }
  return `${endpoint.replace(/\/+$/, '')}/${bucket}/`;
}
