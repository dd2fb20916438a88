import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createInitialRoot } from '../../../../src/api/auth/initial-root.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../../../src/kv/commands.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { promised, TRUSTED } from '../../../../src/member/api.js';
import { Member } from '../../../../src/member/member.js';
import { AuthUserChangePasswordRequest } from '../../../../src/rpc/generated/etcdserverpb.js';
import type { Host } from '../../../simulation/cluster.js';
import { Simulation } from '../../../simulation/simulation.js';

/** Resolves to whether the member may serve. */
async function createAt(sim: Simulation, host: Host): Promise<boolean> {
  const member = sim.member(host);
  const { clock } = Member.inspect(member).context;
  const hashPassword = async () => `hash of ${host.name}`;
  return createInitialRoot({ member, hashPassword, clock, logger: silentLogger });
}

test('the other members finish creating the user root if the leader crashes halfway', async () => {
  for (const revision of [2, 3]) {
    const sim = Simulation.scripted({ seed: revision });
    const leader = await sim.electAny();
    void createAt(sim, leader);
    await sim.until('a step', () => sim.member(leader).auth.view.revision === revision);
    leader.isHeldDown = true;
    sim.cluster.crash(leader, 'power');
    const created = Promise.all(sim.members.map((host) => createAt(sim, host)));
    assert.deepEqual(await sim.finish('root', created), [true, true]);
    for (const host of sim.members) {
      assert.equal(sim.member(host).auth.view.user('root')?.passwordHash, `hash of ${leader.name}`);
    }
  }
});

test('a member that has missed the changes of an administrator does not undo them', async () => {
  const sim = Simulation.scripted({ seed: 1 });
  const leader = await sim.electAny();
  await sim.settle();
  const late = sim.members.find((host) => host !== leader) as Host;
  sim.isolate(late);
  const lateCreation = createAt(sim, late);
  await sim.finish('root', createAt(sim, leader));
  const password = AuthUserChangePasswordRequest.encode({ name: 'root', hashedPassword: 'new' });
  for (const command of [
    encodeAuthCommand(AuthOperation.userChangePassword, password),
    encodeAuthCommand(AuthOperation.disable, Buffer.alloc(0)),
  ]) {
    const changed = promised((done) =>
      sim.member(leader).propose(CommandKind.auth, command, { caller: TRUSTED }, done),
    );
    await sim.finish('a change', changed);
  }
  sim.heal();
  assert.equal(await sim.finish('the late member', lateCreation), false);
  await sim.settle();
  const { view } = sim.member(leader).auth;
  assert.deepEqual([view.isEnabled, view.user('root')?.passwordHash], [false, 'new']);
});
