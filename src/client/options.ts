import { is, isObject, optionsCheck, rule, type Rules } from '../lib/options.js';
import { ClientError } from './errors.js';
import type {
  CallOptions,
  DeleteRequestOptions,
  GetRequestOptions,
  PutRequestOptions,
  Txn,
  WatchRequestOptions,
} from './types.js';

/* The options that the calls of a client accept. */

/** @throws ClientError CLIENT_BAD_ARGUMENT */
export const checkOptions = optionsCheck(
  (problem) => new ClientError('CLIENT_BAD_ARGUMENT', problem, { endpoint: '' }),
);

export const CALL: Rules<CallOptions> = {
  signal: is.signal,
  timeoutMs: is.number,
  waitForReady: is.boolean,
  isIdempotent: is.boolean,
  requireLeader: is.boolean,
};

export const GET: Rules<GetRequestOptions> = {
  rangeEnd: is.bytes,
  limit: is.number,
  revision: is.number,
  sortOrder: is.oneOf('NONE', 'ASCEND', 'DESCEND'),
  sortTarget: is.oneOf('KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE'),
  serializable: is.boolean,
  keysOnly: is.boolean,
  countOnly: is.boolean,
  minModRevision: is.number,
  maxModRevision: is.number,
  minCreateRevision: is.number,
  maxCreateRevision: is.number,
};

export const PUT: Rules<PutRequestOptions> = {
  lease: rule('a bigint', (value) => typeof value === 'bigint'),
  prevKv: is.boolean,
  ignoreValue: is.boolean,
  ignoreLease: is.boolean,
};

export const DELETE: Rules<DeleteRequestOptions> = { rangeEnd: is.bytes, prevKv: is.boolean };

export const TXN: Rules<Txn> = { compare: is.array, success: is.array, failure: is.array };

export const WATCH: Rules<WatchRequestOptions> = {
  rangeEnd: is.bytes,
  startRevision: is.number,
  prevKv: is.boolean,
  noPut: is.boolean,
  noDelete: is.boolean,
  progressNotify: is.boolean,
  signal: is.signal,
};

/** For `Login` and `Token`. */
export const AUTH = rule('{ username, password } or { token }, with strings', (value) => {
  if (!isObject(value)) return false;
  const names = Object.keys(value).sort().join();
  const areStrings = Object.values(value).every((one) => typeof one === 'string');
  return areStrings && (names === 'password,username' || names === 'token');
});
