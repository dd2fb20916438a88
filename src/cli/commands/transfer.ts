import { createReadStream } from 'node:fs';
import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { keyOf } from '../../client/messages.js';
import { pagesOf, prefixRange } from '../../client/ranges.js';
import { wholeNumber } from '../../config/option.js';
import { RESERVED } from '../../lib/recipe-keys.js';
import { type Command, defineCommand, type Globals } from '../command.js';
import { explain, withClient } from '../connect.js';
import { badArguments, ExitCode, Failure } from '../failure.js';
import { integer, parsed, toggle, value } from '../flags.js';
import { freezeYoungGeneration } from '../memory-tuning.js';
import { jsonLine, note, withProgress, writeOut } from '../output.js';
import { bytesOf, quoted, quotedForReview, toBytes } from '../transfer/entries.js';
import { FILE_FORMATS, type FileFormat, LAYOUTS, readEntries } from '../transfer/file.js';
import {
  assertUnchanged,
  type Change,
  compareWithCluster,
  type Comparison,
  isLeftOut,
} from '../transfer/plan.js';
import { checkLimits, ImportWriter } from '../transfer/write.js';

/** @throws Failure if the prefix ends within a word, and would also match longer words */
function checkPrefix(prefix: string): string {
  if (!/[\p{L}\p{M}\p{N}]$/u.test(prefix)) return prefix;
  const show = (end: string): string => quoted(Buffer.from(prefix + end));
  throw badArguments(
    `the prefix ${show('')} ends in a letter or digit, so it would also match ${show('-eu/')}; ` +
      `end it with a separator, as in ${show('/')}`,
  );
}

const exportKeys = defineCommand({
  usage: 'export [prefix]',
  description:
    'Prints the keys with a prefix as JSON or, with -w yaml, as YAML, for git or ' +
    '`raftkv import`. The keys are read at one revision, and printed without the prefix. Keys ' +
    'with a lease and the keys of jobs are left out.',
  flags: {
    prefix: value('the same as the argument'),
    rev: integer('read at this revision; 0 means the latest', 0),
  },
  hasYaml: true,
  examples: [
    'raftkv export -w yaml config/ > config.yaml',
    'raftkv export --rev 1200 config/  # the keys as they were at revision 1200',
    'raftkv export ""  # all keys',
  ],
  run({ args, given, flags, globals }) {
    if (given.has('prefix') === args.length > 0) {
      throw badArguments(
        'export takes one prefix, as in `raftkv export config/`, or "" for all keys',
      );
    }
    const prefix = Buffer.from(checkPrefix(args[0] ?? flags.prefix));
    const layout = LAYOUTS[globals.format === 'yaml' ? 'yaml' : 'json'];
    return withClient(globals, async (client) => {
      const { key, rangeEnd } = prefixRange(prefix);
      let isEmpty = true;
      let leftOut = 0;
      const pending: string[] = [];
      freezeYoungGeneration();
      for await (const { kvs } of pagesOf(client, key, { rangeEnd, revision: flags.rev })) {
        let lines = '';
        for (const stored of kvs) {
          if (isLeftOut(stored)) {
            leftOut++;
            continue;
          }
          lines += layout.entry(stored.key.subarray(prefix.length), stored.value, isEmpty);
          isEmpty = false;
        }
        // YAML that is cut off is still valid, so an import would prune the keys that it lacks.
        if (layout === LAYOUTS.yaml) pending.push(lines);
        else if (!(await writeOut([lines]))) return;
      }
      await writeOut([...pending, isEmpty ? '{}\n' : layout.end]);
      if (leftOut > 0) {
        note(
          `keys left out because they have a lease or contain ${RESERVED}: ${leftOut}. An import ` +
            'spares only such keys; counters and records of once without a lease are ordinary keys',
        );
      } else if (isEmpty) {
        note(`no key begins with ${quoted(prefix)}`);
      }
    });
  },
});

function parseFileFormat(text: string, name: string): FileFormat | undefined {
  const format = FILE_FORMATS.find((known) => known === text);
  if (format !== undefined || text === '') return format;
  throw badArguments(`${name} is "${text}"; use ${FILE_FORMATS.join(' or ')}`);
}

const importKeys = defineCommand({
  usage: 'import <file>',
  description:
    'Writes the keys of a JSON or YAML file; "-" reads stdin. Only keys that differ are written. ' +
    'A change that fits into one transaction is atomic.',
  flags: {
    prefix: value('put this in front of each key of the file'),
    format: {
      ...parsed(parseFileFormat, 'the default is yaml for *.yaml and *.yml, and otherwise json'),
      choices: FILE_FORMATS,
    },
    prune: toggle('also delete the keys with --prefix that the file lacks'),
    'dry-run': toggle('only list the keys that would be added (+), changed (~) and deleted (-)'),
    diff: toggle('list the changes with their old and new values'),
    'exit-code': toggle(`with --dry-run: exit with code ${ExitCode.drift} if anything differs`),
    'if-revision': parsed(
      (text, name) => (text === '' ? undefined : wholeNumber(1).parse(text, name)),
      'fail if a key to write or delete has changed since the dry run that printed this revision',
    ),
  },
  examples: [
    'raftkv import --prefix config/ --prune --dry-run --diff config.yaml  # prints a revision',
    'raftkv import --prefix config/ --prune --if-revision 1200 config.yaml',
    'raftkv export staging/ | raftkv import --prefix production/ -',
  ],
  async run({ args: [file = ''], flags, globals }) {
    const prefix = keyOf(checkPrefix(flags.prefix));
    if (flags.prune && prefix === '') {
      throw badArguments('--prune needs --prefix, because it would delete all other keys');
    }
    if (flags['exit-code'] && !flags['dry-run']) throw badArguments('--exit-code needs --dry-run');
    const name = file === '-' ? 'stdin' : file;
    const input = file === '-' ? process.stdin : createReadStream(file);
    const format = flags.format ?? (/\.ya?ml$/i.test(file) ? 'yaml' : 'json');
    const entries = await readEntries(name, input, format);
    if (flags.prune && entries.length === 0) {
      throw new Failure(
        ExitCode.invalidInput,
        `${name} has no keys, so --prune would delete all keys; if you mean that, use ` +
          '`raftkv del --prefix`',
      );
    }
    return withClient(globals, async (client) => {
      const comparison = await compareWithCluster(client, { name, entries, prefix }, flags);
      const { changes } = comparison;
      if (flags['if-revision']) await assertUnchanged(client, comparison, flags['if-revision']);
      const isAtomic = await checkLimits(client, changes).catch((thrown: unknown) => {
        throw asRetryable(thrown);
      });
      const plan = { ...comparison, isAtomic, fileKeys: entries.length };
      const written = flags['dry-run'] ? undefined : await applyPlan(globals, client, plan);
      await printPlan(globals, plan, flags.diff, written);
      return flags['exit-code'] && changes.length > 0 ? ExitCode.drift : ExitCode.ok;
    });
  },
});

/** What a dry run prints, and what an import then does. */
interface Plan extends Comparison {
  readonly isAtomic: boolean;
  readonly fileKeys: number;
}

const SIGNS = { added: '+', changed: '~', deleted: '-' } as const;

function kindOf({ text, modRevision }: Change): keyof typeof SIGNS {
  if (text === null) return 'deleted';
  return modRevision === 0 ? 'added' : 'changed';
}

function notAtomic({ changes }: Plan): string {
  return `${changes.length} changes do not fit into one transaction, so the import is not atomic`;
}

/**
 * @param showsValues false by default, because the output often ends up in the log of a CI system
 * @param written the revision after the import, or undefined in a dry run
 */
function printPlan(globals: Globals, plan: Plan, showsValues: boolean, written?: number) {
  const { revision, isAtomic } = plan;
  const isDryRun = written === undefined;
  const counts = { added: 0, changed: 0, deleted: 0, unchanged: 0 };
  for (const change of plan.changes) counts[kindOf(change)]++;
  counts.unchanged = plan.fileKeys - counts.added - counts.changed;
  const isListed = isDryRun || showsValues || globals.format === 'json';
  const changes = (isListed ? plan.changes : []).map((change) => ({
    kind: kindOf(change),
    key: toBytes(change.key),
    previousValue: change.previous,
    value: showsValues && change.text !== null ? bytesOf(change.text) : undefined,
  }));
  if (globals.format === 'json') {
    const revisions = isDryRun ? { revision } : { revision: written, previousRevision: revision };
    return writeOut(jsonLine({ ...counts, changes, atomic: isAtomic, ...revisions }));
  }

  const lines = changes.flatMap(({ kind, key, previousValue, value }) => [
    `${SIGNS[kind]} ${quotedForReview(key)}`,
    ...(previousValue ? [`    - ${quotedForReview(previousValue)}`] : []),
    ...(value ? [`    + ${quotedForReview(value)}`] : []),
  ]);
  const summary = Object.entries(counts)
    .map(([kind, count]) => `${count} ${kind}`)
    .join(', ');
  const hasChanges = plan.changes.length > 0;
  if (isDryRun) {
    if (!isAtomic) lines.push(notAtomic(plan));
    if (hasChanges) {
      lines.push(`to apply only these changes, import with --if-revision ${revision}`);
    }
    lines.push(`dry run: ${summary}`);
  } else {
    lines.push(hasChanges ? `${summary}; the previous revision is ${revision}` : summary);
  }
  return writeOut([`${lines.join('\n')}\n`]);
}

/** An import can always be repeated, so its errors must not warn against that. */
function asRetryable(thrown: unknown): unknown {
  if (!(thrown instanceof ClientError)) return thrown;
  const { code, message, endpoint } = thrown;
  return new ClientError(code, message, { endpoint, retryable: true });
}

/** Returns the revision after the import. */
async function applyPlan(globals: Globals, client: Client, plan: Plan): Promise<number> {
  const { changes, isAtomic, revision: previousRevision } = plan;
  const writer = new ImportWriter(client);
  try {
    if (isAtomic) {
      await writer.writeWhole(changes);
    } else {
      // A rollback needs the revision even if this process is killed before it ends.
      note(`${notAtomic(plan)}; the previous revision is ${previousRevision}`);
      await withProgress('Importing', (report) => writer.writeParts(changes, report));
    }
    return writer.revision || previousRevision;
  } catch (thrown) {
    const failure = explain(asRetryable(thrown), globals);
    if (failure === null) throw thrown;
    let outcome = 'Nothing was written';
    if (isAtomic && writer.hasUnknownOutcome) {
      outcome =
        `Either all changes were written after revision ${previousRevision}, or none; ` +
        'run the import again to be sure';
    } else if (writer.writtenCount > 0 || writer.hasUnknownOutcome) {
      outcome =
        `At least ${writer.writtenCount} of ${changes.length} changes were written after ` +
        `revision ${previousRevision}; run the import again to write the rest`;
    }
    throw new Failure(failure.exitCode, `${failure.message}. ${outcome}`);
  }
}

export const transferCommands: readonly Command[] = [exportKeys, importKeys];
