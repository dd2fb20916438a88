import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { AlarmAction, AlarmType } from '../../../src/kv/alarms.js';
import { COMMANDS } from '../../../src/kv/command-table.js';
import { AuthOperation, COMMAND_VERSION } from '../../../src/kv/commands.js';

/** The names of all fields, enum values and operations that a command can have. */
function partsOfCommands(): string[] {
  const parts = Object.entries({ AuthOperation, AlarmAction, AlarmType }).flatMap(
    ([owner, values]) => Object.keys(values).map((value) => `${owner}.${value}`),
  );
  const types = new Set(Object.values(COMMANDS).flatMap(({ requests }) => requests));
  // The loop also visits the types that it adds.
  for (const owner of types) {
    for (const { name, message, enumType } of owner.fields()) {
      if (message) types.add(message);
      const field = `${owner.name}.${name}`;
      parts.push(field, ...Object.keys(enumType?.values ?? {}).map((value) => `${field}.${value}`));
    }
  }
  return parts;
}

test('the version of each field of a command is stated', () => {
  const text = readFileSync(new URL('command-fields.txt', import.meta.url), 'utf8');
  const stated = [...text.matchAll(/^(\d+) (\S+)/gm)]
    .filter(([, version]) => Number(version) <= COMMAND_VERSION)
    .map(([, , part]) => part);
  const missing = partsOfCommands().filter((part) => !stated.includes(part));
  assert.deepEqual(missing, [], `state a version in command-fields.txt for ${missing.join(', ')}`);
});

test('this build understands each kind of command that it has', () => {
  for (const { version, metricName } of Object.values(COMMANDS)) {
    assert.ok(version <= COMMAND_VERSION, `raise COMMAND_VERSION for ${metricName}`);
  }
});
