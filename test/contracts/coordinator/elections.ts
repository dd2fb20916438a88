import assert from 'node:assert/strict';
import type { LeaderTerm } from '../../../src/coordination/index.js';
import type { Behaves } from '../coordinator.contract.js';
import { Collected, later } from './support.js';

/** Elections: at most one leader at a time, and its observers. */
export function electionContract(behaves: Behaves): void {
  behaves(
    'the next candidate leads when the work of the leader ends',
    async ({ join, name, until }) => {
      const [one, two] = [await join(), await join()];
      const seen = new Collected((await join()).leader(name));
      assert.equal(await seen.at(0), undefined);
      const done = later();
      const inOffice = later<LeaderTerm>();
      const first = one.lead(
        name,
        async (term) => {
          inOffice.resolve(term);
          await done.promise;
        },
        { value: 'one' },
      );
      const term = await inOffice.promise;
      assert.deepEqual(await seen.at(1), { value: 'one', token: term.token });
      let isSecond = false;
      const second = two.lead(
        name,
        async () => {
          isSecond = true;
        },
        { value: 'two' },
      );
      await term.proclaim('one more');
      assert.equal(term.value, 'one more');
      assert.deepEqual(await seen.at(2), { value: 'one more', token: term.token });
      assert.equal(isSecond, false);
      done.resolve();
      await Promise.all([first, second]);
      await until('nobody leads', () => seen.items.at(-1) === undefined);
      const tokens = seen.items.flatMap((leader) => (leader === undefined ? [] : [leader.token]));
      assert.deepEqual(
        tokens,
        tokens.toSorted((a, b) => a - b),
      );
      assert.equal(term.signal.aborted, true);
      await assert.rejects(term.proclaim('too late'), { code: 'COORDINATION_LEASE_LOST' });
    },
  );

  behaves('lead rejects if its work fails, and resigns', async ({ join, name }) => {
    const coordinator = await join();
    await assert.rejects(
      coordinator.lead(name, () => Promise.reject(new Error('of the work'))),
      /of the work/,
    );
    await coordinator.lead(name, () => Promise.resolve());
  });

  behaves(
    'there is at most one leader while candidates come and go',
    async ({ join, name, sleep }) => {
      const parties = await Promise.all(Array.from({ length: 4 }, () => join()));
      let leaders = 0;
      const campaigns = parties.map(async (party, position) => {
        for (let round = 0; round < 3; round++) {
          await party.lead(name, async () => {
            assert.equal(++leaders, 1);
            await sleep(5);
            leaders--;
            if (position === 3 && round === 1) await party.close();
          });
        }
      });
      const gone = campaigns.pop() ?? Promise.resolve();
      await Promise.all([...campaigns, assert.rejects(gone, { code: 'COORDINATION_CLOSED' })]);
      assert.equal(leaders, 0);
    },
  );
}
