/* Steps for the tests of members that start with an empty data directory. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, ignoreOutage, MemberProcess } from './harness.js';

export const READY = /ready to serve/;
export const DATA_LOST = /MEMBER_DATA_LOST/;
/** The program of the members that keep their data, to try the previous release. */
export const SURVIVOR = process.env['SURVIVOR_PROGRAM'];

export const flagOf = ({ args }: MemberProcess, flag: string) =>
  args[args.indexOf(flag) + 1] as string;
export const peerUrl = (member: MemberProcess) => flagOf(member, '--listen-peer-urls');

export async function start(
  t: TestContext,
  members: number,
  bootstrap: 'join' | 'static' = 'static',
) {
  const settings = { members, bootstrap, hasSecret: true, electionTimeoutMs: 500 };
  const extraArgs = ['--strict-reconfig-check=false'];
  const cluster = await Cluster.start({ program: 'raftkv', ...settings, extraArgs });
  t.after(() => cluster.destroy());
  return cluster;
}

export async function grow(cluster: Cluster, ...names: string[]): Promise<void> {
  for (const name of names) {
    const added = await cluster.add(name, await cluster.leader());
    added.executable = SURVIVOR ?? added.executable;
    added.start();
    await added.logs(READY);
  }
}

/** Returns a process with the same options, except for `dropped`, and with an empty log. */
export function again(cluster: Cluster, member: MemberProcess, dropped = /^$/): MemberProcess {
  const { name, clientPort, dataDir, args } = member;
  const kept = args.filter((arg, at) => !dropped.test(arg) && !dropped.test(args[at - 1] ?? '-'));
  const next = new MemberProcess(name, clientPort, dataDir, 'raftkv', kept);
  cluster.forget(member);
  cluster.members = [...cluster.members, next];
  return next;
}

export async function loseDisk(cluster: Cluster, name: string, dropped?: RegExp) {
  const member = cluster.member(name);
  await member.kill();
  rmSync(member.dataDir, { recursive: true, force: true });
  return again(cluster, member, dropped);
}

/** On all addresses a member listens for seconds, so a slow machine cannot change the outcome. */
export const everywhere = (member: MemberProcess) =>
  `--listen-peer-urls=${peerUrl(member).replace('127.0.0.1', '0.0.0.0')}`;

export async function assertRefused(member: MemberProcess, reason: RegExp, args: string[] = []) {
  member.start([everywhere(member), ...args]);
  await member.until('stops or serves', () => !member.isRunning || READY.test(member.log));
  assert.doesNotMatch(member.log, READY);
  assert.match(member.log, reason);
}

export async function assertServes(member: MemberProcess): Promise<void> {
  await member.until('acknowledges a write', () =>
    member.call(methods.put, { key: 'key' }).catch(ignoreOutage).then(Boolean),
  );
}

export async function saveBackup(cluster: Cluster): Promise<string> {
  const [file, leader] = [join(cluster.directory, 'backup.db'), await cluster.leader()];
  await assertServes(leader);
  const saved = await raftkv([`--endpoints=${leader.endpoint}`, 'snapshot', 'save', file]);
  assert.equal(saved.code, 0, saved.stderr);
  return file;
}

export async function assertHasKey(member: MemberProcess): Promise<void> {
  await member.logs(READY);
  assert.equal((await member.call(methods.range, { key: 'key' }))['count'], 1n);
}
