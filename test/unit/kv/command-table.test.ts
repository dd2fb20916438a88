import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { AlarmAction, AlarmType } from '../../../src/kv/alarms.js';
import { COMMANDS } from '../../../src/kv/command-table.js';
import { AuthOperation, COMMAND_VERSION, CommandKind } from '../../../src/kv/commands.js';
import * as etcd from '../../../src/rpc/generated/etcdserverpb.js';
import * as own from '../../../src/rpc/generated/raftkv.commands.js';
import { RestoreRequest } from '../../../src/rpc/generated/raftkv.status.js';
import { Member } from '../../../src/rpc/generated/raftkv.store.js';
import type { MessageType } from '../../../src/rpc/message.js';

/**
 * The messages that each kind of command carries. command-fields.txt lists the command version that
 * introduced each of their fields.
 */
const REQUESTS: Readonly<Record<CommandKind, readonly MessageType<unknown>[]>> = {
  [CommandKind.put]: [etcd.PutRequest],
  [CommandKind.deleteRange]: [etcd.DeleteRangeRequest],
  [CommandKind.txn]: [etcd.TxnRequest],
  [CommandKind.compact]: [etcd.CompactionRequest],
  [CommandKind.publishMember]: [Member],
  [CommandKind.leaseGrant]: [own.LeaseGrant],
  [CommandKind.leaseRevoke]: [etcd.LeaseRevokeRequest],
  [CommandKind.leaseExpire]: [own.LeaseExpire],
  [CommandKind.leaseCheckpoint]: [own.LeaseCheckpoints],
  [CommandKind.auth]: [
    own.Authenticate,
    etcd.AuthUserAddRequest,
    etcd.AuthUserDeleteRequest,
    etcd.AuthUserChangePasswordRequest,
    etcd.AuthUserGrantRoleRequest,
    etcd.AuthUserRevokeRoleRequest,
    etcd.AuthRoleAddRequest,
    etcd.AuthRoleDeleteRequest,
    etcd.AuthRoleGrantPermissionRequest,
    etcd.AuthRoleRevokePermissionRequest,
  ],
  [CommandKind.alarm]: [own.Alarm],
  [CommandKind.changeMember]: [own.MemberChange],
  [CommandKind.setTimeline]: [own.SetTimeline],
  [CommandKind.setVoterCount]: [own.SetVoterCount],
  [CommandKind.restore]: [RestoreRequest],
};

/** The names of all fields, enum values and operations that a command can have. */
function partsOfCommands(): string[] {
  const parts = Object.entries({ AuthOperation, AlarmAction, AlarmType }).flatMap(
    ([owner, values]) => Object.keys(values).map((value) => `${owner}.${value}`),
  );
  const types = new Set(Object.values(REQUESTS).flat());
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
