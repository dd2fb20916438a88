import { readFile } from 'node:fs/promises';
import { ConfigError } from '../../config/errors.js';
import { asError } from '../../lib/errors.js';
import { type HttpRequest, sendRequest } from '../../lib/http.js';
import { explanationOf, isWord, readText, textOf, type Variables } from './aws.js';

const CONTAINER_URL = 'http://169.254.170.2';
const INSTANCE_URL = 'http://169.254.169.254';
/** The time for all requests of a renewal. The service of an instance is near, or absent. */
const RENEWAL_MS = 15_000;
const INSTANCE_RENEWAL_MS = 3_000;
/** Keys of a role are renewed so long before they expire, and also after the second time. */
const RENEW_BEFORE_MS = 5 * 60_000;
const MAX_AGE_MS = 10 * 60_000;

export interface AccessKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Returns keys that are valid now. Rejects with an error that says where it has looked. */
export type Credentials = (signal: AbortSignal) => Promise<AccessKeys>;

interface Role {
  /** Identifies the source in errors, and in `renewed`. */
  readonly name: string;
  readonly timeoutMs: number;
  /** Resolves to a function that returns the fields of the response. */
  ask(signal: AbortSignal): Promise<(field: string) => unknown>;
}

/** The latest keys of a role. Stores are opened often. Times are milliseconds since 1970. */
let renewed: { role: string; keys: AccessKeys; renewAt: number; expiresAt: number } | undefined;

/**
 * Takes the first source that is configured, in the order of the SDKs of AWS: keys in variables, a
 * web identity, the role of a container, that of an instance.
 *
 * @throws ConfigError
 */
export function credentialsOf(variables: Variables): Credentials {
  const accessKeyId = variables.word('AWS_ACCESS_KEY_ID');
  const secretAccessKey = variables.word('AWS_SECRET_ACCESS_KEY');
  const sessionToken = variables.word('AWS_SESSION_TOKEN');
  if (accessKeyId && secretAccessKey) {
    const keys = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    return () => Promise.resolve(keys);
  }
  const isIncomplete = accessKeyId ?? secretAccessKey;
  const role = webIdentity(variables) ?? containerRole(variables) ?? instanceRole(variables);
  if (role && !isIncomplete) return (signal) => keysOf(role, signal);
  throw new ConfigError(
    'a bucket needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a role',
  );
}

async function keysOf(role: Role, signal: AbortSignal): Promise<AccessKeys> {
  const known = renewed?.role === role.name ? renewed : undefined;
  if (known && Date.now() < known.renewAt) return known.keys;
  const timeout = AbortSignal.timeout(role.timeoutMs);
  try {
    const fields = await role.ask(AbortSignal.any([signal, timeout]));
    const read = (...names: string[]): string => {
      const value = names.map(fields).find(Boolean);
      if (isWord(value)) return value;
      throw new Error(`the response has no valid ${names[0]}`);
    };
    const keys = {
      accessKeyId: read('AccessKeyId'),
      secretAccessKey: read('SecretAccessKey'),
      sessionToken: read('SessionToken', 'Token'),
    };
    const expiresAt = Date.parse(read('Expiration'));
    const renewAt = Math.min(expiresAt - RENEW_BEFORE_MS, Date.now() + MAX_AGE_MS);
    renewed = { role: role.name, keys, renewAt, expiresAt };
    return keys;
  } catch (thrown) {
    if (known && Date.now() < known.expiresAt) return known.keys;
    const { message } = asError(asError(thrown).cause ?? thrown);
    const reason = timeout.aborted ? `no response within ${role.timeoutMs} ms` : message;
    throw new Error(`got no credentials from ${role.name}: ${reason}`, { cause: thrown });
  }
}

/** The token of a service account of Kubernetes, or of another OpenID provider. */
function webIdentity(variables: Variables): Role | undefined {
  const tokenFile = variables.text('AWS_WEB_IDENTITY_TOKEN_FILE');
  if (tokenFile === undefined) return undefined;
  const RoleArn = variables.text('AWS_ROLE_ARN');
  if (RoleArn === undefined) {
    throw new ConfigError('AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN');
  }
  const url = variables.endpointOf('sts') ?? variables.amazonUrlOf('sts');
  const proxy = variables.proxyFor(url);
  return {
    name: `${url.origin} for the role ${RoleArn}`,
    timeoutMs: RENEWAL_MS,
    async ask(signal) {
      const WebIdentityToken = await readToken(tokenFile);
      const form = new URLSearchParams({
        Action: 'AssumeRoleWithWebIdentity',
        Version: '2011-06-15',
        RoleArn,
        RoleSessionName: variables.text('AWS_ROLE_SESSION_NAME') ?? 'raftkv',
        WebIdentityToken,
      });
      const headers = { 'content-type': 'application/x-www-form-urlencoded' };
      const request = { method: 'POST', headers, body: Buffer.from(String(form)), proxy, signal };
      const xml = await exchange(url, request, WebIdentityToken);
      return (field) => textOf(xml, field);
    },
  };
}

/** A task of ECS, or Pod Identity of EKS. Like the next one, it never uses a proxy. */
function containerRole(variables: Variables): Role | undefined {
  const path = variables.word('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI');
  const url = path
    ? new URL(path, CONTAINER_URL)
    : variables.url('AWS_CONTAINER_CREDENTIALS_FULL_URI');
  if (url === undefined) return undefined;
  return {
    name: `the service of the container at ${url.origin}`,
    timeoutMs: RENEWAL_MS,
    async ask(signal) {
      const tokenFile = variables.text('AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE');
      const authorization = tokenFile
        ? await readToken(tokenFile)
        : variables.text('AWS_CONTAINER_AUTHORIZATION_TOKEN');
      const headers = authorization ? { authorization } : {};
      return fieldsOf(await exchange(url, { headers, signal }, authorization));
    },
  };
}

/** Version 2 of the metadata service of EC2. */
function instanceRole(variables: Variables): Role | undefined {
  if (variables.text('AWS_EC2_METADATA_DISABLED')?.toLowerCase() === 'true') return undefined;
  const service = variables.url('AWS_EC2_METADATA_SERVICE_ENDPOINT') ?? new URL(INSTANCE_URL);
  return {
    name: `AWS_ACCESS_KEY_ID, nor from the role of an instance at ${service.origin}`,
    timeoutMs: INSTANCE_RENEWAL_MS,
    async ask(signal) {
      const lifetime = { 'x-aws-ec2-metadata-token-ttl-seconds': '60' };
      const login = { method: 'PUT', headers: lifetime, signal };
      const token = await exchange(new URL('/latest/api/token', service), login);
      const request = { headers: { 'x-aws-ec2-metadata-token': token }, signal };
      const roles = new URL('/latest/meta-data/iam/security-credentials/', service);
      const [role = ''] = (await exchange(roles, request)).split('\n');
      return fieldsOf(await exchange(new URL(roles.href + role.trim()), request));
    },
  };
}

/** The platform replaces the file before its token expires. */
async function readToken(path: string): Promise<string> {
  return (await readFile(path, 'utf8')).trim();
}

async function exchange(url: URL, request: HttpRequest, secret?: string): Promise<string> {
  const response = await sendRequest(url, request);
  const text = await readText(response);
  if (response.statusCode === 200) return text;
  throw new Error(`status ${response.statusCode} ${explanationOf(text, [secret])}`.trimEnd());
}

function fieldsOf(json: string): (field: string) => unknown {
  try {
    const fields = JSON.parse(json) as Record<string, unknown>;
    return (field) => fields[field];
  } catch {
    // The message of the parser quotes the text, which can contain keys.
    throw new Error('the response is not JSON');
  }
}
