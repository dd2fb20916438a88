import { keyOf } from '../../client/messages.js';
import {
  type Compare,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  KVService,
  type RequestOp,
  type ResponseOp,
  type TxnRequest,
} from '../../rpc/generated/etcdserverpb.js';
import type { Input } from '../../rpc/message.js';
import type { Globals } from '../command.js';
import { request } from '../connect.js';
import { ExitCode, Failure } from '../failure.js';
import { type Flags, readFlags, toggle } from '../flags.js';
import { parseCommandLine } from '../parse.js';
import type { Output } from '../print.js';
import { linesOfStdin, note } from '../stdio.js';
import { leaseOf } from '../values.js';
import {
  delFlags,
  delRequest,
  getFlags,
  getRequest,
  keyLines,
  printDel,
  printPut,
  putFields,
  putFlags,
} from './keys.js';

const SECTIONS = [
  'compares:',
  'success requests (get, put, del):',
  'failure requests (get, put, del):',
];

export const txn = request({
  usage: 'txn',
  description:
    'Processes all the requests in one transaction. Reads three lists from stdin, ' +
    'each terminated by an empty line: compares, requests to ' +
    'execute if all compares succeed, and requests to execute otherwise. ' +
    'A compare is a line such as mod("key") > "0", with create, mod, ' +
    'version, value or lease, and =, !=, < or >. Texts in double quotes have the escapes of JSON.',
  flags: { interactive: { ...toggle('prompt for each list'), alias: 'i' } },
  examples: [
    `printf 'version("lock") = "0"\\n\\nput lock me\\n\\nget lock\\n\\n' | raftkv txn  # ` +
      'creates lock, or shows its owner',
  ],
  method: KVService.Txn,
  async request(call) {
    const sections: string[][] = [[]];
    const prompt = (): void => {
      if (call.flags.interactive) note(SECTIONS[sections.length - 1] ?? '');
    };
    prompt();
    for await (const line of linesOfStdin()) {
      if (line.trim() !== '') sections.at(-1)?.push(line.trim());
      else if (sections.push([]) > SECTIONS.length) return readTxn(sections);
      else prompt();
    }
    throw new Failure(
      ExitCode.invalidInput,
      'EOF: the three lists of a transaction each end with an empty line',
    );
  },
  simple: (response, { globals }) => [
    response.succeeded ? 'SUCCESS\n' : 'FAILURE\n',
    ...response.responses.flatMap((one) => ['\n', ...printOperation(one, globals)]),
  ],
});

function printOperation({ response }: ResponseOp, globals: Globals): Output {
  switch (response?.case) {
    case 'responseRange':
      return keyLines(response.value.kvs, globals);
    case 'responsePut':
      return printPut(response.value.prevKv, globals);
    case 'responseDeleteRange':
      return printDel(response.value.deleted, response.value.prevKvs, globals);
    default:
      return [];
  }
}

/** @throws Failure */
async function readTxn([compares = [], success = [], failure = []]: string[][]): Promise<
  Input<TxnRequest>
> {
  const operations = (lines: string[]) => Promise.all(lines.map(readOperation));
  return {
    compare: compares.map(readCompare),
    success: await operations(success),
    failure: await operations(failure),
  };
}

/** Parses a line in the same way as the command of the same name. */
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
    const none = () => Promise.resolve(Buffer.alloc(0));
    if (name === 'put') {
      return { request: { case: 'requestPut', value: await putFields(read(putFlags), none) } };
    }
  }
  throw new Failure(
    ExitCode.invalidInput,
    `invalid txn request: ${line} (expected get KEY, put KEY VALUE or del KEY)`,
  );
}

/**
 * The targets of a compare, with their short and long names and the request field for the value.
 */
const TARGETS = [
  { names: ['c', 'create'], target: Target.CREATE, field: 'createRevision' },
  { names: ['m', 'mod'], target: Target.MOD, field: 'modRevision' },
  { names: ['ver', 'version'], target: Target.VERSION, field: 'version' },
  { names: ['val', 'value'], target: Target.VALUE, field: 'value' },
  { names: ['l', 'lease'], target: Target.LEASE, field: 'lease' },
] as const;
const RESULTS = new Map([
  ['=', Result.EQUAL],
  ['!=', Result.NOT_EQUAL],
  ['<', Result.LESS],
  ['>', Result.GREATER],
]);
const COMPARE = /^([a-z]+)\(\s*("(?:[^"\\]|\\.)*")\s*\)\s*(!=|=|<|>)\s*("(?:[^"\\]|\\.)*")$/;

/** Parses a compare such as `mod("key") > "0"`. @throws Failure */
function readCompare(line: string): Input<Compare> {
  const [, name = '', key = '', relation = '', quoted = ''] = COMPARE.exec(line) ?? [];
  const known = TARGETS.find(({ names }) => (names as readonly string[]).includes(name));
  const text = unquote(quoted);
  const isNumber = known?.field !== 'value' && known?.field !== 'lease';
  if (known === undefined || (isNumber && !/^\d{1,15}$/.test(text))) {
    throw new Failure(
      ExitCode.invalidInput,
      `malformed comparison: ${line} (expected a line such as mod("key") > "0")`,
    );
  }
  const { target, field } = known;
  const value =
    field === 'value' ? Buffer.from(text) : field === 'lease' ? leaseOf(text) : Number(text);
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
    throw new Failure(
      ExitCode.invalidInput,
      `${word}: expected a text with the escapes of JSON; use etcdctl for binary keys and values`,
    );
  }
}
