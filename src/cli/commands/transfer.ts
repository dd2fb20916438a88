import { createReadStream } from 'node:fs';
import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { keyOf } from '../../client/messages.js';
import { pagesOf, prefixRange } from '../../client/ranges.js';
import { type Command, defineCommand, type Globals } from '../command.js';
import { explain, withClient } from '../connect.js';
import { badArguments, ExitCode, Failure } from '../failure.js';
import { integer, toggle, value } from '../flags.js';
import { freezeYoungGeneration } from '../memory-tuning.js';
import { note, withProgress, writeOut, writeResult } from '../output.js';
import { readEntries, toJsonString } from '../transfer/file.js';
import { type Change, isLeftOut, type Plan, planImport, toBytes } from '../transfer/plan.js';
import { ImportWriter } from '../transfer/write.js';

const exportKeys = defineCommand({
  usage: 'export <prefix>',
  description:
    'Prints the keys with this prefix as a JSON object, for git or `raftkv import`. The keys are ' +
    'read at one revision, and printed without the prefix. Keys with a lease and the keys of ' +
    'jobs are left out.',
  flags: { rev: integer('read at this revision; 0 means the latest', 0) },
  examples: [
    'raftkv export config/ > config.json',
    'raftkv export --rev 1200 config/  # the keys as they were at revision 1200',
    'raftkv export ""  # all keys',
  ],
  run: ({ args: [prefix = ''], flags, globals }) =>
    withClient(globals, async (client) => {
      const { key, rangeEnd } = prefixRange(prefix);
      const prefixBytes = Buffer.byteLength(prefix);
      let isEmpty = true;
      let leftOut = 0;
      freezeYoungGeneration();
      for await (const { kvs } of pagesOf(client, key, { rangeEnd, revision: flags.rev })) {
        let lines = '';
        for (const stored of kvs) {
          if (isLeftOut(stored)) {
            leftOut++;
            continue;
          }
          const name = toJsonString(stored.key.subarray(prefixBytes));
          lines += `${isEmpty ? '{' : ','}\n  ${name}: ${toJsonString(stored.value)}`;
          isEmpty = false;
        }
        if (!(await writeOut([lines]))) return;
      }
      await writeOut([isEmpty ? '{}\n' : '\n}\n']);
      if (leftOut > 0) {
        note(`keys left out because they have a lease or belong to a job: ${leftOut}`);
      } else if (isEmpty) {
        note(`no key begins with ${toJsonString(Buffer.from(prefix))}`);
      }
    }),
});

const importKeys = defineCommand({
  usage: 'import <file>',
  description:
    'Writes the keys of a file in the format of `raftkv export`; "-" reads stdin. Only keys ' +
    'that differ are written. A change that fits into one transaction is atomic.',
  flags: {
    prefix: value('put this in front of each key of the file'),
    prune: toggle('also delete the keys with --prefix that the file lacks'),
    'dry-run': toggle('list the keys that would be added (+), changed (~) and deleted (-)'),
    'exit-code': toggle(`with --dry-run: exit with code ${ExitCode.drift} if anything differs`),
  },
  examples: [
    'raftkv import --prefix config/ --prune config.json',
    'raftkv import --prefix config/ --prune --dry-run --exit-code config.json  # checks for drift',
    'raftkv export staging/ | raftkv import --prefix production/ -',
  ],
  async run({ args: [file = ''], flags, globals }) {
    if (flags.prune && flags.prefix === '') {
      throw badArguments('--prune needs --prefix, because it would delete all other keys');
    }
    if (flags['exit-code'] && !flags['dry-run']) throw badArguments('--exit-code needs --dry-run');
    const name = file === '-' ? 'stdin' : file;
    const input = file === '-' ? process.stdin : createReadStream(file);
    const entries = await readEntries(name, input);
    const source = { name, entries, prefix: keyOf(flags.prefix) };
    return withClient(globals, async (client) => {
      const plan = await planImport(client, source, flags.prune);
      if (!flags['dry-run']) return applyPlan(globals, client, plan, entries.length);
      await printPlan(globals, plan, entries.length);
      return flags['exit-code'] && plan.changes.length > 0 ? ExitCode.drift : ExitCode.ok;
    });
  },
});

const SIGNS = { added: '+', changed: '~', deleted: '-' } as const;

function kindOf({ text, modRevision }: Change): keyof typeof SIGNS {
  if (text === null) return 'deleted';
  return modRevision === 0 ? 'added' : 'changed';
}

function countChanges({ changes }: Plan, fileKeys: number) {
  const counts = { added: 0, changed: 0, deleted: 0 };
  for (const change of changes) counts[kindOf(change)]++;
  return { ...counts, unchanged: fileKeys - counts.added - counts.changed };
}

function describeCounts(counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts)
    .map(([kind, count]) => `${count} ${kind}`)
    .join(', ');
}

/** Prints no values, because the output often ends up in the log of a CI system. */
function printPlan(globals: Globals, plan: Plan, fileKeys: number): Promise<void> {
  const counts = countChanges(plan, fileKeys);
  const changes = plan.changes.map((change) => ({
    kind: kindOf(change),
    key: toBytes(change.key),
  }));
  const lines = changes.map(({ kind, key }) => `${SIGNS[kind]} ${toJsonString(key)}\n`);
  const summary = `dry run: ${describeCounts(counts)}\n`;
  return writeResult(globals, { ...counts, changes }, [lines.join(''), summary]);
}

/** An import can always be repeated, so its errors must not warn against that. */
function asRetryable(thrown: unknown): unknown {
  if (!(thrown instanceof ClientError)) return thrown;
  const { code, message, endpoint } = thrown;
  return new ClientError(code, message, { endpoint, retryable: true });
}

async function applyPlan(globals: Globals, client: Client, plan: Plan, fileKeys: number) {
  const { changes, revision: previousRevision } = plan;
  const writer = new ImportWriter(client);
  let isAtomic = true;
  try {
    if (changes.length > 0) isAtomic = await writer.writeWhole(changes);
    if (!isAtomic) {
      // A rollback needs the revision even if this process is killed before it ends.
      note(
        `${changes.length} changes do not fit into one transaction, so the import is not ` +
          `atomic; the previous revision is ${previousRevision}`,
      );
      await withProgress('Importing', (report) => writer.writeParts(changes, report));
    }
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
  const counts = countChanges(plan, fileKeys);
  const revision = writer.revision || previousRevision;
  const undo = changes.length > 0 ? `; the previous revision is ${previousRevision}` : '';
  const text = `${describeCounts(counts)}${undo}\n`;
  await writeResult(globals, { ...counts, revision, previousRevision }, [text]);
}

export const transferCommands: readonly Command[] = [exportKeys, importKeys];
