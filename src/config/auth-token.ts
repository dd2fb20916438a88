import { createPrivateKey, createPublicKey, createSecretKey, type KeyObject } from 'node:crypto';
import { readCredential } from './credentials.js';
import { ConfigError } from './errors.js';
import { formatGoDuration, parseGoDuration } from './go-flags.js';
import { didYouMean } from './names.js';
import type { Kind } from './option.js';

/** Signature algorithms of JSON Web Tokens (RFC 7518, RFC 8037). */
const SIGN_METHODS = [
  'RS256',
  'RS384',
  'RS512',
  'PS256',
  'PS384',
  'PS512',
  'ES256',
  'ES384',
  'ES512',
  'EdDSA',
  'HS256',
  'HS384',
  'HS512',
] as const;

type SignMethod = (typeof SIGN_METHODS)[number];

/** Settings for JSON Web Tokens. */
export interface JwtPlan {
  readonly kind: 'jwt';
  readonly signMethod: SignMethod;
  /** Path of a PEM file with a public key or a certificate. */
  readonly publicKey: string | null;
  /** Path of a PEM file. For HS256, HS384 and HS512, the file contains the secret itself. */
  readonly privateKey: string | null;
  readonly ttlMs: number;
  /** Unknown options, for a warning. */
  readonly unknown: readonly string[];
}

/** How authenticated users are identified. */
export type AuthTokenPlan = { readonly kind: 'simple' } | JwtPlan;

const KNOWN = ['sign-method', 'pub-key', 'priv-key', 'ttl'];
const DEFAULT_TTL_MS = 300_000;
/** The expiry time in a token has a resolution of one second. */
const LEAST_TTL_MS = 1_000;
const MOST_TTL_MS = 10 * 366 * 86_400_000;

/** `simple`, or etcd's `jwt,pub-key=PATH,priv-key=PATH,sign-method=RS256,ttl=5m`. */
export const authToken: Kind<AuthTokenPlan> = {
  label: 'simple|jwt,sign-method=NAME,pub-key=PATH,priv-key=PATH,ttl=5m',
  parse(given, option) {
    const [kind = '', ...pairs] = given.split(',');
    const values = valuesOf(pairs, option);
    if (kind === 'simple' || kind === '') return { kind: 'simple' };
    if (kind !== 'jwt') {
      throw new ConfigError(`${option}: expected simple, or jwt with its options, found "${kind}"`);
    }
    const signMethod = signMethodOf(values.get('sign-method') ?? '', option);
    const publicKey = values.get('pub-key') || null;
    const privateKey = values.get('priv-key') || null;
    if (signMethod.startsWith('HS') && privateKey === null) {
      throw new ConfigError(`${option}: ${signMethod} needs priv-key=PATH with the secret`);
    }
    if (publicKey === null && privateKey === null) {
      throw new ConfigError(
        `${option}: ${signMethod} needs priv-key=PATH to sign tokens, ` +
          'or pub-key=PATH to only verify them',
      );
    }
    const unknown = [...values.keys()].filter((key) => !KNOWN.includes(key));
    return {
      kind,
      signMethod,
      publicKey,
      privateKey,
      ttlMs: ttlOf(values.get('ttl') ?? '', option),
      unknown,
    };
  },
};

function valuesOf(pairs: readonly string[], option: string): Map<string, string> {
  const values = new Map<string, string>();
  for (const pair of pairs) {
    const [key = '', value, ...rest] = pair.split('=');
    if (value === undefined || rest.length > 0) {
      throw new ConfigError(`${option}: expected name=value pairs, found "${key}"`);
    }
    if (values.has(key)) throw new ConfigError(`${option}: ${key} is set twice`);
    values.set(key, value);
  }
  return values;
}

function signMethodOf(text: string, option: string): SignMethod {
  const found = SIGN_METHODS.find((method) => method === text);
  if (found !== undefined) return found;
  if (text === '') throw new ConfigError(`${option}: jwt needs sign-method=NAME, such as RS256`);
  throw new ConfigError(
    `${option}: unknown sign-method "${text}"${didYouMean(text, SIGN_METHODS)}`,
  );
}

function ttlOf(text: string, option: string): number {
  const ttlMs = text === '' ? DEFAULT_TTL_MS : parseGoDuration(text);
  if (ttlMs !== null && ttlMs >= LEAST_TTL_MS && ttlMs <= MOST_TTL_MS) return ttlMs;
  const bounds = `from ${formatGoDuration(LEAST_TTL_MS)} to ten years`;
  throw new ConfigError(`${option}: expected a ttl such as 5m, ${bounds}, found "${text}"`);
}

/** The keys for JSON Web Tokens. */
export interface JwtKeys {
  readonly signMethod: SignMethod;
  /** Null: this member only verifies tokens. */
  readonly signing: KeyObject | null;
  readonly verifying: KeyObject;
  readonly ttlMs: number;
}

const LEAST_RSA_BITS = 2048;
const CURVES: Readonly<Record<string, string>> = {
  ES256: 'prime256v1',
  ES384: 'secp384r1',
  ES512: 'secp521r1',
};

/** Reads the key files and checks that they match the signature algorithm. @throws ConfigError */
export function readJwtKeys(
  { signMethod, publicKey, privateKey, ttlMs }: JwtPlan,
  option: string,
): JwtKeys {
  const secretName = `${option}: priv-key ${privateKey}`;
  const secret = privateKey === null ? null : readCredential(privateKey, secretName);
  if (signMethod.startsWith('HS') && secret) {
    if (secret.length === 0) {
      throw new ConfigError(`${secretName} is empty, but must contain the secret`);
    }
    const key = createSecretKey(secret);
    return { signMethod, signing: key, verifying: key, ttlMs };
  }
  const signing = secret && fitting(privateKeyIn(secret, secretName), signMethod, secretName);
  const publicName = `${option}: pub-key ${publicKey}`;
  const given =
    publicKey === null
      ? null
      : fitting(
          publicKeyIn(readCredential(publicKey, publicName), publicName),
          signMethod,
          publicName,
        );
  const derived = signing && createPublicKey(signing);
  if (given && derived && !given.equals(derived)) {
    throw new ConfigError(
      `${option}: pub-key ${publicKey} and priv-key ${privateKey} do not belong together`,
    );
  }
  const verifying = derived ?? given;
  if (verifying === null) throw new ConfigError(`${option}: ${signMethod} needs a key`);
  return { signMethod, signing, verifying, ttlMs };
}

function privateKeyIn(bytes: Buffer, shown: string): KeyObject {
  try {
    return createPrivateKey(bytes);
  } catch {
    throw new ConfigError(
      `${shown} does not contain a private key in PEM format without a passphrase`,
    );
  }
}

/** A public key, or a certificate that has one. */
function publicKeyIn(bytes: Buffer, shown: string): KeyObject {
  // Node would accept a private key here and derive the public key from it.
  if (/-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(bytes.toString('latin1'))) {
    throw new ConfigError(`${shown} is a private key; use priv-key`);
  }
  try {
    return createPublicKey(bytes);
  } catch {
    throw new ConfigError(`${shown} contains neither a public key nor a certificate in PEM format`);
  }
}

function fitting(key: KeyObject, signMethod: SignMethod, shown: string): KeyObject {
  const { asymmetricKeyType: type = '', asymmetricKeyDetails: details = {} } = key;
  const wanted = signMethod === 'EdDSA' ? 'ed25519' : signMethod.startsWith('ES') ? 'ec' : 'rsa';
  if (type !== wanted) {
    throw new ConfigError(`${shown} is of type ${type}, but ${signMethod} needs ${wanted}`);
  }
  const curve = CURVES[signMethod];
  if (curve !== undefined && details.namedCurve !== curve) {
    throw new ConfigError(
      `${shown} has the curve ${details.namedCurve ?? ''}, but ${signMethod} needs ${curve}`,
    );
  }
  const { modulusLength = LEAST_RSA_BITS } = details;
  if (modulusLength < LEAST_RSA_BITS) {
    throw new ConfigError(
      `${shown} has ${modulusLength} bits, but an RSA key needs at least ${LEAST_RSA_BITS}`,
    );
  }
  return key;
}
