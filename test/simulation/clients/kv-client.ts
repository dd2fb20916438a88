import type { Member } from '../../../src/member/member.js';
import * as api from '../../../src/rpc/generated/etcdserverpb.js';
import type { TestRandom } from '../../support/random.js';
import * as op from '../../unit/kv/support.js';
import type { Simulation } from '../simulation.js';

const KEYS = ['k0', 'k1', 'k2', 'k3', 'k4', 'k5'];
/** On the slowest links such a value needs several election timeouts. */
const LARGE_VALUE_BYTES = 20_000;

/** Sends one request after the other to any member. The oracle checks the responses. */
export async function runKvClient(sim: Simulation, random: TestRandom): Promise<void> {
  const thinkMs = random.logUniform(10, 300);
  const maxTimeoutMs = random.logUniform(200, 5_000);
  const writes = random.real(0.2, 0.9);
  while (sim.phase !== 'ending') {
    const send = random.chance(writes) ? write : read;
    const host = random.pick(sim.cluster.hosts);
    const answer = await sim.ask(host, random.real(50, maxTimeoutMs), (member) =>
      send(sim, member, random),
    );
    if (answer) sim.count(`answered: ${send.name}`);
    await sim.sleep(random.exponential(thinkMs));
  }
}

function write({ oracle }: Simulation, member: Member, random: TestRandom): Promise<unknown> {
  const [key = '', other = ''] = random.shuffle(KEYS);
  const revision = Math.max(1, oracle.model.revision - random.below(20));
  const value = Buffer.alloc(
    random.chance(0.02) ? LARGE_VALUE_BYTES : 8,
    random.word().toString(36),
  );
  const put = { key, value, prevKv: true };
  if (random.chance(0.5)) return oracle.put(member, put);
  if (random.chance(0.05)) {
    return oracle.write(member, 'compact', api.CompactionRequest.encode({ revision }));
  }
  if (random.chance(0.3)) {
    const rangeEnd = random.chance(0.2) ? 'l' : '';
    return oracle.write(
      member,
      'deleteRange',
      api.DeleteRangeRequest.encode({ key, rangeEnd, prevKv: true }),
    );
  }
  const target = api.Compare_CompareTarget.MOD;
  const txn = api.TxnRequest.encode({
    compare: [
      {
        key,
        target,
        result: random.below(4),
        targetUnion: { case: 'modRevision', value: revision },
      },
    ],
    success: [op.put(key, put), op.del(other), op.get(key)],
    failure: [op.get(key)],
  });
  return oracle.write(member, 'txn', txn);
}

function read({ oracle }: Simulation, member: Member, random: TestRandom): Promise<unknown> {
  const [key = '', other = ''] = random.shuffle(KEYS);
  if (random.chance(0.15)) return oracle.read(member, { key }, { key: other });
  const revision = random.chance(0.1)
    ? Math.max(1, oracle.model.revision + 2 - random.below(40))
    : 0;
  const range = random.chance(0.2) ? { key, rangeEnd: 'm', limit: random.below(8) } : { key };
  return oracle.read(member, { ...range, revision, serializable: random.chance(0.2) });
}
