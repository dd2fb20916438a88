import { setTimeout as sleep } from 'node:timers/promises';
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
import { type Command, type Flags, type Invocation, toggle, value } from '../command.js';
import { printMessage, request, withClient } from '../connect.js';
import { ExitCode, Failure } from '../failure.js';
import { hexEscaped, type Output } from '../print.js';
import { note, readStdin, writeOut } from '../stdio.js';
import {
  integerOf,
  isLinearizable,
  leaseOf,
  parseWholeNumber,
  rangeFields,
  ttlSecondsOf,
} from '../values.js';

/** Prints keys and values, a line each. */
export function keyLines(kvs: readonly KeyValue[], call: Invocation): Output {
  const line = (bytes: Buffer) => [call.globals.hex ? hexEscaped(bytes) : bytes, '\n'];
  return kvs.flatMap(({ key, value }) => [
    ...(call.isSet('print-value-only') ? [] : line(key)),
    ...line(value),
  ]);
}

const rangeFlags: Flags = {
  prefix: toggle('match all keys with the prefix <key>'),
  'from-key': toggle('match all keys greater than or equal to <key>'),
};

export const getFlags: Flags = {
  ...rangeFlags,
  limit: value('maximum number of results; 0: no limit', '0'),
  rev: value('read at this revision; 0: the latest', '0'),
  order: { ...value('order of results'), choices: ['ASCEND', 'DESCEND'] },
  'sort-by': { ...value('sort target'), choices: ['CREATE', 'KEY', 'MODIFY', 'VALUE', 'VERSION'] },
  'keys-only': toggle('get only the keys'),
  'count-only': toggle('get only the number of keys, with -w json or -w fields'),
  'print-value-only': toggle('print only the values, with -w simple'),
  consistency: value('l: linearizable, s: serializable', 'l'),
  'min-create-rev': value('minimum create revision', '0'),
  'max-create-rev': value('maximum create revision', '0'),
  'min-mod-rev': value('minimum modification revision', '0'),
  'max-mod-rev': value('maximum modification revision', '0'),
};

/** @throws Failure */
export function getRequest(call: Invocation): Input<RangeRequest> {
  const choice = <T>(flag: string, choices: Readonly<Record<string, T>>, otherwise: T): T => {
    const text = call.text(flag).toUpperCase().replace('MODIFY', 'MOD');
    if (text === '') return otherwise;
    if (Object.hasOwn(choices, text)) return choices[text] as T;
    throw new Failure(ExitCode.unsupported, `bad --${flag} "${text}"; see raftkv get --help`);
  };
  const sortTarget = choice('sort-by', SortTarget, SortTarget.KEY);
  const sortOrder = choice(
    'order',
    SortOrder,
    sortTarget === SortTarget.KEY ? SortOrder.NONE : SortOrder.ASCEND,
  );
  return {
    ...rangeFields(call, call.args),
    limit: integerOf(call, 'limit'),
    revision: integerOf(call, 'rev'),
    serializable: !isLinearizable(call),
    // The server returns keys in ascending order unless asked otherwise.
    sortOrder:
      sortTarget === SortTarget.KEY && sortOrder === SortOrder.ASCEND ? SortOrder.NONE : sortOrder,
    sortTarget,
    keysOnly: call.isSet('keys-only'),
    countOnly: call.isSet('count-only'),
    minCreateRevision: integerOf(call, 'min-create-rev'),
    maxCreateRevision: integerOf(call, 'max-create-rev'),
    minModRevision: integerOf(call, 'min-mod-rev'),
    maxModRevision: integerOf(call, 'max-mod-rev'),
  };
}

type Read = (range: Input<RangeRequest>) => Promise<RangeResponse>;

/**
 * Prints a range of any size while it is read in parts, all at the same revision. Returns the
 * number of keys.
 */
async function printRange(
  read: Read,
  range: Input<RangeRequest>,
  call: Invocation,
): Promise<number> {
  let pageKeys = FIRST_PAGE_KEYS;
  let { key = '', revision = 0 } = range;
  for (let count = 0; ;) {
    const { header, kvs, more } = await read({
      ...range,
      key,
      revision,
      limit: range.limit || pageKeys,
    });
    const isOpen = await writeOut(keyLines(kvs, call));
    const last = kvs.at(-1);
    count += kvs.length;
    if (!isOpen || !more || last === undefined || range.limit) return count;
    pageKeys = nextPageKeys(pageKeys, kvs);
    revision ||= header?.revision ?? 0;
    key = `${keyOf(last.key)}\0`;
  }
}

const get: Command = {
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
    if (format === 'simple' ? range.countOnly : call.isSet('print-value-only')) {
      throw new Failure(
        ExitCode.badArguments,
        '--count-only needs -w json or fields, --print-value-only needs -w simple',
      );
    }
    const count = await withClient(call.globals, async (client) => {
      const read: Read = (part) =>
        client.call(KVService.Range, part, { requireLeader: range.serializable !== true });
      if (format === 'simple' && range.sortOrder === SortOrder.NONE) {
        return printRange(read, range, call);
      }
      const response = await read(range);
      const isSimple = format === 'simple';
      await writeOut(
        isSimple
          ? keyLines(response.kvs, call)
          : printMessage(call.globals, KVService.Range.response, response),
      );
      return response.count;
    });
    return call.isSet('must-exist') && count === 0 ? ExitCode.error : ExitCode.ok;
  },
};

export const putFlags: Flags = {
  lease: value('id of the lease to attach to the key, in hexadecimal', '0'),
  'prev-kv': toggle('return the previous key-value pair'),
  'ignore-value': toggle('update the key with its current value'),
  'ignore-lease': toggle('update the key with its current lease'),
};

/** @param read reads the value when it is not an argument. @throws Failure */
export async function putFields(
  call: Invocation,
  read: () => Promise<Buffer>,
): Promise<Input<PutRequest>> {
  const [key = '', text] = call.args;
  const ignoreValue = call.isSet('ignore-value');
  const given = text === undefined && !ignoreValue ? await read() : Buffer.from(text ?? '');
  if (ignoreValue ? text !== undefined : text === undefined && given.length === 0) {
    throw new Failure(
      ExitCode.badArguments,
      'put needs a value as argument or from stdin, or --ignore-value',
    );
  }
  return {
    key: keyOf(key),
    value: given,
    lease: leaseOf(call.text('lease')),
    prevKv: call.isSet('prev-kv'),
    ignoreValue,
    ignoreLease: call.isSet('ignore-lease'),
  };
}

export const printPut = (prevKv: KeyValue | undefined, call: Invocation): Output => [
  'OK\n',
  ...keyLines(prevKv === undefined ? [] : [prevKv], call),
];

const put = request({
  usage: 'put <key> [value]',
  description:
    'Puts the given key into the store. Reads the value from stdin when it is not an argument. ' +
    'Put a key or value that begins with "-" after "--".',
  flags: {
    ...putFlags,
    ttl: value('delete the key after this time, such as 30s; a number means seconds'),
  },
  examples: [
    'raftkv put greeting "hello, raft"',
    'raftkv put config < config.json  # the value from stdin',
    'raftkv put --ttl 30s job/7 running  # deleted after 30 seconds',
    'raftkv put offset -- -1  # a value that looks like a flag',
  ],
  method: KVService.Put,
  async request(call, client) {
    const message = await putFields(call, readStdin);
    if (call.text('ttl') === '') return message;
    if (message.lease !== 0n || message.ignoreLease === true) {
      throw new Failure(
        ExitCode.badArguments,
        '--ttl, --lease and --ignore-lease exclude each other',
      );
    }
    // If the put fails, the lease has no keys and expires.
    const { ID: lease } = await client.call(LeaseService.LeaseGrant, { TTL: ttlSecondsOf(call) });
    return { ...message, lease };
  },
  simple: ({ prevKv }, call) => printPut(prevKv, call),
});

export const delFlags: Flags = {
  ...rangeFlags,
  'prev-kv': toggle('return the deleted key-value pairs'),
  range: toggle('delete [key, range_end) at once, without a delay of two seconds'),
};

/** @throws Failure */
export function delRequest(call: Invocation): Input<DeleteRangeRequest> {
  return { ...rangeFields(call, call.args), prevKv: call.isSet('prev-kv') };
}

export const printDel = (
  deleted: number,
  prevKvs: readonly KeyValue[],
  call: Invocation,
): Output => [`${deleted}\n`, ...keyLines(prevKvs, call)];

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
    if (call.args.length > 1 && !call.isSet('range')) {
      // As in etcdctl, users who meant two keys can interrupt the command.
      note(
        `deleting all keys from ${call.args.join(' up to, but not including, ')} in two ` +
          'seconds; --range avoids the delay',
      );
      await sleep(2_000);
    }
    return message;
  },
  simple: ({ deleted, prevKvs }, call) => printDel(deleted, prevKvs, call),
});

const compaction = request({
  usage: 'compaction <revision>',
  description: 'Compacts the history before a revision. Current keys stay.',
  flags: { physical: toggle('wait until the compaction has removed all old revisions') },
  examples: [
    'raftkv compaction 1200',
    'raftkv compaction --physical 1200  # wait for the compaction',
  ],
  method: KVService.Compact,
  request: (call) => ({
    revision: parseWholeNumber(call.args[0]),
    physical: call.isSet('physical'),
  }),
  simple: (_, { args }) => `compacted revision ${args[0]}`,
});

export const keyCommands: readonly Command[] = [get, put, del, compaction];
