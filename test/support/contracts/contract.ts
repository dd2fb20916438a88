import { test } from 'node:test';
import { until } from '../until.js';
import { CLIENT } from './client.js';
import { CLOSING } from './closing.js';
import { KEYS } from './keys.js';
import { NAMES } from './names.js';
import { RECIPES } from './recipes.js';
import type { Scene } from './support.js';
import { WATCHES } from './watches.js';

/** A cluster under test. */
interface Fixture {
  readonly coordinator: Scene['join'];
  client(): Scene['raw'];
  /** With simulated time, advances the time until `work` is settled. */
  readonly run?: (work: Promise<unknown>) => Promise<unknown>;
  readonly until?: Scene['until'];
  readonly isProxy?: boolean;
  dispose(): Promise<void>;
}

const CASES = { ...CLIENT, ...KEYS, ...WATCHES, ...RECIPES, ...NAMES, ...CLOSING };

/** The behavior of every coordinator and client, over any channel. */
export function contract(kind: string, open: () => Promise<Fixture>, skip: string | false = false) {
  void test(kind, { skip }, async (suite) => {
    const fixture = await open();
    suite.after(() => fixture.dispose());
    const { run = (work) => work, isProxy = false } = fixture;
    for (const [position, [title, play]] of Object.entries(CASES).entries()) {
      const name = `test-${position}`;
      const raw = fixture.client();
      const joined: Scene['coordinator'][] = [];
      const join: Scene['join'] = (options) => {
        joined.unshift(fixture.coordinator(options));
        return joined[0]!;
      };
      const [coordinator, other] = [join(), join()];
      const own = coordinator.namespace(`${name}/`);
      const scene = {
        name,
        join,
        coordinator,
        other,
        own,
        raw,
        isProxy,
        until: fixture.until ?? until,
      };
      await suite.test(title, { timeout: 60_000 }, async () => void (await run(play(scene))));
      // Tests can end with locks that they have not released.
      await run(Promise.all(joined.map((participant) => participant.close({ force: true }))));
      raw.close();
    }
  });
}
