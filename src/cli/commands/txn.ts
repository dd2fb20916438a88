import { keyOf } from '../../client/messages.js';
import { MOST_REQUEST_BYTES, MOST_TXN_OPS } from '../../lib/limits.js';
import {
  type Compare,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  KVService,
  type RequestOp,
  type ResponseOp,
} from '../../rpc/generated/etcdserverpb.js';
import type { Input } from '../../rpc/message.js';
import { checkCommandLine, type Command, type Globals, requireUtf8 } from '../command.js';
import { request } from '../connect.js';
import { ExitCode, Failure } from '../failure.js';
import { type Flags, parseLeaseId, readFlags, toggle } from '../flags.js';
import { note, type Output } from '../output.js';
import { parseCommandLine } from '../parse.js';
import { linesOfStdin } from '../stdin.js';
import {
  announceRanges,
  del,
  delFlags,
  delRequest,
  formatDel,
  formatPut,
  get,
  getFlags,
  getRequest,
  keyLines,
  type Operation,
  put,
  putFlags,
  putRequest,
} from './keys.js';

/** Text in UTF-16 is up to twice as large as the request that it describes. */
const MAX_INPUT_BYTES = 2 * MOST_REQUEST_BYTES;

const invalidInput = (message: string) => new Failure(ExitCode.invalidInput, message);

export const txn = request({
  usage: 'txn',
  description:
    'Processes all the requests in one transaction. Reads three lists from stdin, ' +
    'each terminated by an empty line: compares, requests to ' +
    'execute if all compares succeed, and requests to execute otherwise. ' +
    'A compare is a line such as mod("key") > "0". Its target is create, mod, version, ' +
    'value or lease, and its operator is =, !=, < or >. ' +
    'A request is a line such as put key "a value", with the arguments and flags of get, put or ' +
    'del. Double-quoted strings use JSON escapes.',
  flags: {
    interactive: { ...toggle('prompt for each list, even without a terminal'), alias: 'i' },
  },
  examples: [
    `printf 'version("lock") = "0"\\n\\nput lock me\\n\\nget lock\\n\\n' | raftkv txn  # ` +
      'creates the key "lock", or shows its owner if it exists',
  ],
  method: KVService.Txn,
  async request({ flags, globals }) {
    const { compares, success, failure } = await readLists(flags.interactive);
    const dels: Del[] = [];
    const readAll = (lines: readonly string[]) =>
      Promise.all(lines.map((line) => readOperation(line, globals, dels)));
    const message = {
      compare: compares.map(readCompare),
      success: await readAll(success),
      failure: await readAll(failure),
    };
    await announceRanges(dels);
    return message;
  },
  simple: (response, { globals }) => [
    response.succeeded ? 'SUCCESS\n' : 'FAILURE\n',
    ...response.responses.flatMap((result) => ['\n', ...formatOperation(result, globals)]),
  ],
});

/** Reads the lines of the three lists from stdin. @throws Failure */
async function readLists(isInteractive: boolean) {
  const { isTTY } = process.stdin;
  if (isTTY) note('Type one item per line, and end each list with an empty line.');
  const lines = linesOfStdin({ maxBytes: MAX_INPUT_BYTES });
  const readList = async (prompt: string): Promise<string[]> => {
    if (isInteractive || isTTY) note(prompt);
    const list: string[] = [];
    while (list.length <= MOST_TXN_OPS) {
      const { done, value } = await lines.next();
      if (done) throw invalidInput('EOF: each of the three lists must end with an empty line');
      if (value.trim() === '') return list;
      requireUtf8([value]);
      list.push(value.trim());
    }
    throw invalidInput(
      `a list has more than ${MOST_TXN_OPS} lines, which no member accepts; split the transaction`,
    );
  };
  try {
    const compares = await readList('compares:');
    const success = await readList('success requests (get, put, del):');
    const failure = await readList('failure requests (get, put, del):');
    for await (const line of isTTY ? [] : lines) {
      if (line.trim() === '') continue;
      throw invalidInput(
        `the line \`${line.trim()}\` follows the end of the third list; ` +
          'each empty line ends a list, so remove the extra one',
      );
    }
    return { compares, success, failure };
  } finally {
    await lines.return();
  }
}

function formatOperation({ response }: ResponseOp, globals: Globals): Output {
  switch (response?.case) {
    case 'responseRange':
      return keyLines(response.value.kvs, globals);
    case 'responsePut':
      return formatPut(response.value, globals);
    case 'responseDeleteRange':
      return formatDel(response.value, globals);
    default:
      return [];
  }
}

type Del = Operation<typeof delFlags>;

/**
 * Parses a `get`, `put` or `del` line with the code of the corresponding `raftkv` command.
 *
 * @param dels receives the arguments and flags of a `del` line
 * @throws Failure, ConfigError
 */
async function readOperation(
  line: string,
  globals: Globals,
  dels: Del[],
): Promise<Input<RequestOp>> {
  const [name = '', ...words] = splitWords(line);
  const read = <Declared extends Flags>(command: Command, flags: Declared): Operation<Declared> => {
    const { args, given } = parseCommandLine(words, { flags });
    checkCommandLine(command, { args, given });
    return { args, flags: readFlags(flags, given), globals };
  };
  try {
    if (name === 'get') {
      return { request: { case: 'requestRange', value: getRequest(read(get, getFlags)) } };
    }
    if (name === 'put') {
      return { request: { case: 'requestPut', value: await putRequest(read(put, putFlags)) } };
    }
    if (name === 'del') {
      const call = read(del, delFlags);
      dels.push(call);
      return { request: { case: 'requestDeleteRange', value: delRequest(call) } };
    }
  } catch (thrown) {
    if (!(thrown instanceof Failure)) throw thrown;
    throw new Failure(thrown.exitCode, `in the line \`${line}\`: ${thrown.message}`);
  }
  throw invalidInput(`invalid txn request: ${line} (expected get KEY, put KEY VALUE or del KEY)`);
}

/** A word in double quotes, in single quotes, or without quotes. */
const WORD = /"[^"\\]*(?:\\.[^"\\]*)*"(?!\S)|'[^']*'(?!\S)|(?<bare>\S+)/g;

/** @throws Failure if a word begins with a quotation mark, but does not end with it */
function splitWords(line: string): string[] {
  return Array.from(line.matchAll(WORD), ({ 0: word, groups }) => {
    if (!/^["']/.test(groups?.['bare'] ?? '')) return unquote(word);
    throw invalidInput(
      `in the line \`${line}\`: the word that begins with ${word} must end with its quotation mark`,
    );
  });
}

/**
 * The targets that a comparison can test. Each entry has the names that a user can type for the
 * target, and the request field that holds the value to compare with.
 */
const TARGETS = [
  { names: /^(c|create)$/, target: Target.CREATE, field: 'createRevision' },
  { names: /^(m|mod)$/, target: Target.MOD, field: 'modRevision' },
  { names: /^(ver|version)$/, target: Target.VERSION, field: 'version' },
  { names: /^(val|value)$/, target: Target.VALUE, field: 'value' },
  { names: /^(l|lease)$/, target: Target.LEASE, field: 'lease' },
] as const;
const RESULTS = new Map([
  ['=', Result.EQUAL],
  ['!=', Result.NOT_EQUAL],
  ['<', Result.LESS],
  ['>', Result.GREATER],
]);
const COMPARE = /^([a-z]+)\(\s*("(?:[^"\\]|\\.)*")\s*\)\s*(!=|=|<|>)\s*("(?:[^"\\]|\\.)*")$/;

/** Parses a comparison such as `mod("key") > "0"`. @throws Failure */
function readCompare(line: string): Input<Compare> {
  const [, name = '', key = '', relation = '', quoted = ''] = COMPARE.exec(line) ?? [];
  const known = TARGETS.find(({ names }) => names.test(name));
  const text = unquote(quoted);
  const isNumber = known?.field !== 'value' && known?.field !== 'lease';
  if (known === undefined || (isNumber && !/^\d{1,15}$/.test(text))) {
    throw invalidInput(`malformed comparison: ${line} (expected a line such as mod("key") > "0")`);
  }
  const { target, field } = known;
  const value =
    field === 'value' ? Buffer.from(text) : field === 'lease' ? parseLeaseId(text) : Number(text);
  return {
    key: keyOf(unquote(key)),
    target,
    result: RESULTS.get(relation) ?? 0,
    targetUnion: { case: field, value } as Input<Compare['targetUnion']>,
  };
}

function unquote(word: string): string {
  if (!/^(".*"|'.*')$/s.test(word)) return word;
  if (word.startsWith("'")) return word.slice(1, -1);
  try {
    const text = JSON.parse(word) as string;
    // Half of a surrogate pair, such as \ud800, has no encoding in UTF-8.
    if (text.isWellFormed()) return text;
  } catch {
    // Reported below.
  }
  throw invalidInput(
    `${word}: expected a string with JSON escapes; use etcdctl for binary keys and values`,
  );
}
