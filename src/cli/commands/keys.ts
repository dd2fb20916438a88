import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterClient } from '../../client/cluster-client.js';
import { keyOf } from '../../client/messages.js';
import { FIRST_PAGE_KEYS, nextPageKeys } from '../../client/ranges.js';
import {
  type DeleteRangeRequest,
  KVService,
  LeaseService,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  type RangeResponse,
} from '../../rpc/generated/etcdserverpb.js';
import type { KeyValue } from '../../rpc/generated/mvccpb.js';
import type { Input } from '../../rpc/message.js';
import { type Command, defineCommand, type Globals, type Invocation } from '../command.js';
import { request, withClient, writeResponse } from '../connect.js';
import { badArguments, ExitCode, Failure } from '../failure.js';
import { type Flag, type Flags, integer, parsed, toggle } from '../flags.js';
import { hexEscaped, type Output } from '../print.js';
import { note, writeOut } from '../stdio.js';
import { consistencyOf, leaseOf, parseWholeNumber, rangeFields, ttlSecondsOf } from '../values.js';

/** The arguments and flags of a command, or of a request in `txn`. */
type Operation<Declared extends Flags> = Pick<Invocation<Declared>, 'args' | 'flags'>;

/** Prints keys and values, a line each. */
export function keyLines(kvs: readonly KeyValue[], { hex }: Globals, isValueOnly = false): Output {
  const line = (bytes: Buffer) => [hex ? hexEscaped(bytes) : bytes, '\n'];
  return kvs.flatMap(({ key, value }) => [...(isValueOnly ? [] : line(key)), ...line(value)]);
}

/** A flag whose value names a member of an API enum, ignoring case. It is null if not given. */
function sortFlag<Value>(
  values: Readonly<Record<string, Value>>,
  describe: string,
): Flag<Value | null> {
  const read = (text: string, name: string): Value | null => {
    const key = text.toUpperCase().replace('MODIFY', 'MOD');
    if (key === '') return null;
    if (Object.hasOwn(values, key)) return values[key] as Value;
    throw new Failure(ExitCode.unsupported, `bad ${name} "${key}"; see raftkv get --help`);
  };
  return parsed(read, describe);
}

const rangeFlags = {
  prefix: toggle('match all keys with the prefix <key>'),
  'from-key': toggle('match all keys greater than or equal to <key>'),
};

export const getFlags = {
  ...rangeFlags,
  limit: integer('maximum number of results; 0: no limit', 0),
  rev: integer('read at this revision; 0: the latest', 0),
  order: { ...sortFlag(SortOrder, 'order of results'), choices: ['ASCEND', 'DESCEND'] },
  'sort-by': {
    ...sortFlag(SortTarget, 'sort target'),
    choices: ['CREATE', 'KEY', 'MODIFY', 'VALUE', 'VERSION'],
  },
  'keys-only': toggle('get only the keys'),
  'count-only': toggle('get only the number of keys, with -w json or -w fields'),
  'print-value-only': toggle('print only the values, with -w simple'),
  consistency: parsed(consistencyOf, 'l: linearizable, s: serializable', 'l'),
  'min-create-rev': integer('minimum create revision', 0),
  'max-create-rev': integer('maximum create revision', 0),
  'min-mod-rev': integer('minimum modification revision', 0),
  'max-mod-rev': integer('maximum modification revision', 0),
};

/** @throws Failure */
export function getRequest({ args, flags }: Operation<typeof getFlags>): Input<RangeRequest> {
  const sortTarget = flags['sort-by'] ?? SortTarget.KEY;
  const sortOrder =
    flags.order ?? (sortTarget === SortTarget.KEY ? SortOrder.NONE : SortOrder.ASCEND);
  return {
    ...rangeFields(flags, args),
    limit: flags.limit,
    revision: flags.rev,
    serializable: flags.consistency === 'serializable',
    // The server returns keys in ascending order unless asked otherwise.
    sortOrder:
      sortTarget === SortTarget.KEY && sortOrder === SortOrder.ASCEND ? SortOrder.NONE : sortOrder,
    sortTarget,
    keysOnly: flags['keys-only'],
    countOnly: flags['count-only'],
    minCreateRevision: flags['min-create-rev'],
    maxCreateRevision: flags['max-create-rev'],
    minModRevision: flags['min-mod-rev'],
    maxModRevision: flags['max-mod-rev'],
  };
}

type Read = (range: Input<RangeRequest>) => Promise<RangeResponse>;
type Print = (kvs: readonly KeyValue[]) => Output;

/**
 * Prints a range of any size while it is read in parts, all at the same revision. Returns the
 * number of keys.
 */
async function printRange(read: Read, range: Input<RangeRequest>, print: Print): Promise<number> {
  let pageKeys = FIRST_PAGE_KEYS;
  let { key = '', revision = 0 } = range;
  for (let count = 0; ;) {
    const { header, kvs, more } = await read({
      ...range,
      key,
      revision,
      limit: range.limit || pageKeys,
    });
    const isOpen = await writeOut(print(kvs));
    const last = kvs.at(-1);
    count += kvs.length;
    if (!isOpen || !more || last === undefined || range.limit) return count;
    pageKeys = nextPageKeys(pageKeys, kvs);
    revision ||= header?.revision ?? 0;
    key = `${keyOf(last.key)}\0`;
  }
}

const get = defineCommand({
  usage: 'get <key> [range_end]',
  description: 'Gets the key or a range of keys',
  flags: {
    ...getFlags,
    stream: toggle('accepted as in etcdctl: large ranges are always read in parts'),
    'must-exist': toggle('exit with code 1 when no key matches'),
  },
  examples: [
    'raftkv get greeting  # the key and its value',
    'raftkv get --print-value-only greeting  # only the value, for scripts',
    'raftkv get --prefix jobs/ --keys-only  # the keys below jobs/',
    'raftkv get -w json --rev 7 greeting  # the value at revision 7',
  ],
  async run(call) {
    const { format } = call.globals;
    const range = getRequest(call);
    const isValueOnly = call.flags['print-value-only'];
    const print: Print = (kvs) => keyLines(kvs, call.globals, isValueOnly);
    if (format === 'simple' ? range.countOnly : isValueOnly) {
      throw badArguments(
        '--count-only needs -w json or fields, --print-value-only needs -w simple',
      );
    }
    const count = await withClient(call.globals, async (client) => {
      const read: Read = (part) =>
        client.call(KVService.Range, part, { requireLeader: range.serializable !== true });
      if (format === 'simple' && range.sortOrder === SortOrder.NONE) {
        return printRange(read, range, print);
      }
      const response = await read(range);
      await writeResponse(call.globals, KVService.Range, response, print(response.kvs));
      return response.count;
    });
    return call.flags['must-exist'] && count === 0 ? ExitCode.error : ExitCode.ok;
  },
});

export const putFlags = {
  lease: parsed(leaseOf, 'id of the lease to attach to the key, in hexadecimal', '0'),
  'prev-kv': toggle('return the previous key-value pair'),
  'ignore-value': toggle('update the key with its current value'),
  'ignore-lease': toggle('update the key with its current lease'),
};

/** @param read reads the value when it is not an argument. @throws Failure */
export async function putFields(
  call: Operation<typeof putFlags>,
  read: () => Promise<Buffer>,
): Promise<Input<PutRequest>> {
  const [key = '', text] = call.args;
  const ignoreValue = call.flags['ignore-value'];
  const given = text === undefined && !ignoreValue ? await read() : Buffer.from(text ?? '');
  if (ignoreValue ? text !== undefined : text === undefined && given.length === 0) {
    throw badArguments('put needs a value as argument or from stdin, or --ignore-value');
  }
  return {
    key: keyOf(key),
    value: given,
    lease: call.flags.lease,
    prevKv: call.flags['prev-kv'],
    ignoreValue,
    ignoreLease: call.flags['ignore-lease'],
  };
}

export const printPut = (prevKv: KeyValue | undefined, globals: Globals): Output => [
  'OK\n',
  ...keyLines(prevKv === undefined ? [] : [prevKv], globals),
];

const put = request({
  usage: 'put <key> [value]',
  description:
    'Puts the given key into the store. Reads the value from stdin when it is not an argument. ' +
    'Put a key or value that begins with "-" after "--".',
  flags: {
    ...putFlags,
    ttl: parsed(
      (text, name) => (text === '' ? null : ttlSecondsOf(text, name)),
      'delete the key after this time, such as 30s; a number means seconds',
    ),
  },
  examples: [
    'raftkv put greeting "hello, raft"',
    'raftkv put config < config.json  # the value from stdin',
    'raftkv put --ttl 30s job/7 running  # deleted after 30 seconds',
    'raftkv put offset -- -1  # a value that looks like a flag',
  ],
  method: KVService.Put,
  async request(call, client) {
    const message = await putFields(call, () => buffer(process.stdin));
    if (call.flags.ttl === null) return message;
    if (message.lease !== 0n || message.ignoreLease === true) {
      throw badArguments('--ttl, --lease and --ignore-lease exclude each other');
    }
    // If the put fails, the lease has no keys and expires.
    const { ID: lease } = await client.call(LeaseService.LeaseGrant, { TTL: call.flags.ttl });
    return { ...message, lease };
  },
  simple: ({ prevKv }, { globals }) => printPut(prevKv, globals),
});

export const delFlags = {
  ...rangeFlags,
  'prev-kv': toggle('return the deleted key-value pairs'),
  range: toggle('delete [key, range_end) at once, without a delay of two seconds'),
};

/** @throws Failure */
export function delRequest(call: Operation<typeof delFlags>): Input<DeleteRangeRequest> {
  return { ...rangeFields(call.flags, call.args), prevKv: call.flags['prev-kv'] };
}

export const printDel = (
  deleted: number,
  prevKvs: readonly KeyValue[],
  globals: Globals,
): Output => [`${deleted}\n`, ...keyLines(prevKvs, globals)];

const del = request({
  usage: 'del <key> [range_end]',
  description:
    'Removes the specified key or range of keys [key, range_end). ' +
    'Prints the number of deleted keys.',
  flags: delFlags,
  examples: [
    'raftkv del greeting',
    'raftkv del --prefix jobs/  # everything below jobs/',
    'raftkv del --range job1 job5  # job1 to job4, and all keys between them',
    'raftkv del --from-key ""  # everything',
  ],
  method: KVService.DeleteRange,
  async request(call) {
    const message = delRequest(call);
    if (call.args.length > 1 && !call.flags.range) {
      // As in etcdctl, the delay lets a user who meant two separate keys interrupt the command.
      note(
        `deleting all keys from ${call.args.join(' up to, but not including, ')} in two ` +
          'seconds; --range avoids the delay',
      );
      await sleep(2_000);
    }
    return message;
  },
  simple: ({ deleted, prevKvs }, { globals }) => printDel(deleted, prevKvs, globals),
});

/** @param name etcdctl calls it `compaction`, and accepts `compact` as an abbreviation */
function compaction(name: string, description: string): Command {
  return defineCommand({
    usage: `${name} <revision>`,
    description,
    flags: { physical: toggle('wait until the compaction has removed all old revisions') },
    examples: [
      `raftkv ${name} now  # removes all history`,
      `raftkv ${name} --physical 1200  # waits for the compaction`,
    ],
    run: ({ args: [text], flags: { physical }, globals }) =>
      withClient(globals, async (client) => {
        const revision = text === 'now' ? await currentRevision(client) : parseWholeNumber(text);
        const response = await client.call(KVService.Compact, { revision, physical });
        const line = `compacted revision ${revision}\n`;
        await writeResponse(globals, KVService.Compact, response, [line]);
      }),
  });
}

async function currentRevision(client: ClusterClient): Promise<number> {
  const { header } = await client.call(KVService.Range, { key: '\0', countOnly: true });
  return header.revision;
}

export const keyCommands: readonly Command[] = [
  get,
  put,
  del,
  compaction(
    'compact',
    'Compacts the history before a revision, or before the current one with `now`. ' +
      'Current keys stay.',
  ),
  compaction('compaction', 'The same as compact'),
];
