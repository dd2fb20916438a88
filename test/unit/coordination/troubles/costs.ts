/* Compares the requests and bytes of each row of rows.ts with costs.txt. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { opPut } from '../../../../src/etcd.js';
import { type Row, ROWS } from './rows.js';
import { Stage } from './stage.js';

const FILE = 'test/unit/coordination/troubles/costs.txt';
const KEY_COUNTS = [2, 200];
const DOCUMENT = 'x'.repeat(1_000);
const PHASES = ['start', 'idle', 'resume'];
/** Some responses contain the version of raftkv. */
const TOLERANCE_BYTES = 20;
const INTRODUCTION = `Requests/bytes to start each call, to stay idle for a minute, and to resume after a broken
connection, with 2 and with 200 keys below its prefix. Each message to the server is a request, and
bytes count in both directions. To accept a change, run costs.nightly.test.ts with REWRITE=1.
`;

async function measure(row: Row, keyCount: number): Promise<string[]> {
  await using stage = await Stage.open();
  const { channel, store } = stage;
  const puts = Array.from({ length: keyCount }, (_, key) => [
    opPut(`key/data-${key}`, DOCUMENT),
    opPut(`name/data-${key}`, DOCUMENT),
    opPut(`old/data-${key}`, '1'),
  ]).flat();
  while (puts.length > 0) await store.client.txn({ success: puts.splice(0, 100) });
  const costOf = async (action: () => unknown, waitMs: number) => {
    await stage.pass(0);
    const { requests, bytes } = channel.cost;
    await stage.run(Promise.resolve(action()));
    await stage.pass(waitMs);
    return `${channel.cost.requests - requests}/${channel.cost.bytes - bytes}`;
  };
  const start = row.kind === 'background' ? () => row.start(stage) : await row.prepare(stage);
  return [
    await costOf(() => start({}), 1_200),
    await costOf(() => undefined, 60_000),
    await costOf(() => channel.endCalls(), 500),
  ];
}

const format = (name: string, cells: string[]) =>
  name.padEnd(30) + cells.map((cell) => cell.padStart(12)).join('');

function isSame(measured: string, recorded = ''): boolean {
  const [requests, bytes = NaN] = measured.split('/').map(Number);
  const [recordedRequests, recordedBytes = NaN] = recorded.split('/').map(Number);
  return requests === recordedRequests && Math.abs(bytes - recordedBytes) <= TOLERANCE_BYTES;
}

/** @param only selects some rows by their names */
export function testCosts(only?: RegExp): void {
  void test('each call costs what the table says', () => checkCosts(only));
}

async function checkCosts(only?: RegExp): Promise<void> {
  const table = readFileSync(FILE, 'utf8').split('\n');
  const titles = KEY_COUNTS.flatMap((count) => PHASES.map((phase) => `${phase} ${count}`));
  const lines = [INTRODUCTION, format('', titles)];
  const changes: string[] = [];
  for (const [name, row] of ROWS.filter(([name]) => only?.test(name) ?? true)) {
    const cells: string[] = [];
    for (const count of KEY_COUNTS) cells.push(...(await measure(row, count)));
    const recorded = table.find((line) => line.startsWith(`${name} `)) ?? '';
    lines.push(format(name, cells));
    if (!cells.every((cell, column) => isSame(cell, recorded.split(/\s+/)[column + 1]))) {
      changes.push(`- ${recorded}\n+ ${format(name, cells)}`);
    }
  }
  if (process.env['REWRITE'] && !only) writeFileSync(FILE, `${lines.join('\n')}\n`);
  else assert.ok(changes.length === 0, `the costs differ from ${FILE}:\n${changes.join('\n')}`);
}
