import { keyOf } from '../../client/messages.js';
import {
  type Compare,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  KVService,
  type RequestOp,
  type ResponseOp,
} from '../../rpc/generated/etcdserverpb.js';
import type { Input } from '../../rpc/message.js';
import type { Globals } from '../command.js';
import { request } from '../connect.js';
import { ExitCode, Failure } from '../failure.js';
import { type Flags, parseLeaseId, readFlags, toggle } from '../flags.js';
import { linesOfStdin } from '../input.js';
import { note, type Output } from '../output.js';
import { parseCommandLine } from '../parse.js';
import {
  delFlags,
  delRequest,
  formatDel,
  formatPut,
  getFlags,
  getRequest,
  keyLines,
  putFlags,
  putRequest,
} from './keys.js';

const invalidInput = (message: string) => new Failure(ExitCode.invalidInput, message);

export const txn = request({
  usage: 'txn',
  description:
    'Processes all the requests in one transaction. Reads three lists from stdin, ' +
    'each terminated by an empty line: compares, requests to ' +
    'execute if all compares succeed, and requests to execute otherwise. ' +
    'A compare is a line such as mod("key") > "0". Its target is create, mod, version, ' +
    'value or lease, and its operator is =, !=, < or >. Double-quoted strings use JSON escapes.',
  flags: {
    interactive: { ...toggle('prompt for each list, even without a terminal'), alias: 'i' },
  },
  examples: [
    `printf 'version("lock") = "0"\\n\\nput lock me\\n\\nget lock\\n\\n' | raftkv txn  # ` +
      'creates the key "lock", or shows its owner if it exists',
  ],
  method: KVService.Txn,
  async request({ flags }) {
    const { isTTY } = process.stdin;
    if (isTTY) note('Type one item per line, and end each list with an empty line.');
    const lines = linesOfStdin();
    const readList = async (prompt: string) => {
      if (flags.interactive || isTTY) note(prompt);
      const list: string[] = [];
      for (;;) {
        const { done, value } = await lines.next();
        if (done) throw invalidInput('EOF: each of the three lists must end with an empty line');
        if (value.trim() === '') return list;
        list.push(value.trim());
      }
    };
    const compares = await readList('compares:');
    const success = await readList('success requests (get, put, del):');
    const failure = await readList('failure requests (get, put, del):');
    await lines.return();
    return {
      compare: compares.map(readCompare),
      success: await Promise.all(success.map(readOperation)),
      failure: await Promise.all(failure.map(readOperation)),
    };
  },
  simple: (response, { globals }) => [
    response.succeeded ? 'SUCCESS\n' : 'FAILURE\n',
    ...response.responses.flatMap((result) => ['\n', ...formatOperation(result, globals)]),
  ],
});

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

/** Parses a `get`, `put` or `del` line in the same way as the corresponding `raftkv` command. */
async function readOperation(line: string): Promise<Input<RequestOp>> {
  const [name = '', ...words] = (line.match(/"(?:[^"\\]|\\.)*"|'[^']*'|\S+/g) ?? []).map(unquote);
  const read = <Declared extends Flags>(flags: Declared) => {
    const { args, given } = parseCommandLine(words, { flags });
    return { args, flags: readFlags(flags, given) };
  };
  if (words.length > 0) {
    if (name === 'get') {
      return { request: { case: 'requestRange', value: getRequest(read(getFlags)) } };
    }
    if (name === 'del') {
      return { request: { case: 'requestDeleteRange', value: delRequest(read(delFlags)) } };
    }
    if (name === 'put') {
      return { request: { case: 'requestPut', value: await putRequest(read(putFlags)) } };
    }
  }
  throw invalidInput(`invalid txn request: ${line} (expected get KEY, put KEY VALUE or del KEY)`);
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
    return JSON.parse(word) as string;
  } catch {
    throw invalidInput(
      `${word}: expected a string with JSON escapes; use etcdctl for binary keys and values`,
    );
  }
}
