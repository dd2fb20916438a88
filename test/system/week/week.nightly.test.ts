// A week of examples/service.ts. WEEK_SEED chooses another one, and WEEK_ROUNDS makes it longer.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { TestRandom } from '../../support/random.js';
import { until } from '../../support/until.js';
import { isInstalled } from '../cluster/harness.js';
import { enterSandbox, Sandbox } from '../names/sandbox.js';
import { type Replica, Service, TENANTS, TICK_MS } from './service.js';
import { assertExclusive, isRunning, missingTicks, REPORT, TENANT, workOf } from './work.js';

const skip = isInstalled('raftkv') ? enterSandbox() : 'needs npm run build';
const { WEEK_SEED = '1', WEEK_ROUNDS } = process.env;
const GIVEN_UP = 'it has made no progress for a long time';
const random = new TestRandom(BigInt(WEEK_SEED));

/** The running replicas in random order, but one that sends a report comes first. */
async function victims(service: Service): Promise<Replica[]> {
  const sender = () => workOf(service.running, REPORT).find(isRunning)?.replica;
  // After a crash, no report begins until the lease has expired.
  const giveUpAt = Date.now() + TICK_MS;
  await until('a report begins', () => sender() !== undefined || Date.now() > giveUpAt);
  const first = sender();
  return random.shuffle(service.running).sort((a, b) => Number(b === first) - Number(a === first));
}

async function crash(service: Service, count: number): Promise<void> {
  const crashing = (await victims(service)).slice(0, count);
  const apartMs = random.below(2) * random.below(3_000 / count);
  await Promise.all(
    crashing.map(async (replica, index) => {
      await sleep(index * apartMs);
      await replica.kill();
      await service.start([replica.host]);
    }),
  );
}

/** Each begins and ends with three replicas that are ready. */
const EVENTS: Readonly<Record<string, (service: Service) => Promise<void>>> = {
  async 'a deploy'(service) {
    const isInPlace = random.below(2) === 0;
    const old = new Set(service.running);
    while (old.size > 0) {
      if (!isInPlace) await service.startOnNewHosts(1);
      const replica = (await victims(service)).find((candidate) =>
        old.delete(candidate),
      ) as Replica;
      if (isInPlace) await replica.stop().then(() => service.start([replica.host]));
      else await service.retire(replica);
    }
  },
  'a crash of one': (service) => crash(service, 1),
  'a crash of two': (service) => crash(service, 2),
  'a crash of all': (service) => crash(service, 3),
  async scaling(service) {
    await service.startOnNewHosts(1 + random.below(2));
    const leaving = (await victims(service)).slice(1 + random.below(2));
    await Promise.all(leaving.map((replica) => service.retire(replica)));
    await service.startOnNewHosts(3 - service.running.length);
  },
  async 'a partition'(service) {
    const [cutOff, ...others] = (await victims(service)) as [Replica, ...Replica[]];
    const since = Date.now();
    await service.connect(cutOff.host, false);
    await until('the replica says that its flags may be old', () =>
      cutOff.lines.some(({ time, msg }) => time > since && msg === 'the flags may be old'),
    );
    await until('the others have all tenants', () => ownsAllTenants(others));
    await service.connect(cutOff.host, true);
  },
};

/** These happen only with WEEK_ROUNDS. */
const RARE_EVENTS: typeof EVENTS = {
  async 'the loss of a host'(service) {
    const [lost] = (await victims(service)) as [Replica];
    await lost.kill();
    await service.removeHost(lost.host);
    await service.startOnNewHosts(1);
  },
  async 'a crash that lasts until the replica is removed'(service) {
    await service.startOnNewHosts(1);
    const [lost, witness] = (await victims(service)) as [Replica, Replica];
    const since = Date.now();
    await lost.kill();
    await until('the cluster has removed it', () =>
      witness.lines.some(({ time, reason }) => time > since && reason === GIVEN_UP),
    );
    await service.start([lost.host]);
    await service.retire(witness);
  },
  async 'a stop of all'(service) {
    const all = await victims(service);
    await Promise.all(all.map((replica) => replica.stop()));
    await service.start(all.map(({ host }) => host));
  },
};

function ownsAllTenants(replicas: readonly Replica[]): boolean {
  return workOf(replicas, TENANT).filter(isRunning).length === TENANTS.length;
}

/** Without the flag the answer is `old`, so each event begins with `new`. */
async function checkFlag(service: Service): Promise<void> {
  for (const { name, host } of service.running) {
    assert.equal(await checkoutAt(host.url), 'new', `${name} has lost the flag`);
  }
  await setFlag(service, false);
  await setFlag(service, true);
}

async function setFlag({ running }: Service, isOn: boolean): Promise<void> {
  const { host } = random.pick(running);
  const headers = { 'content-type': 'application/json', connection: 'close' };
  const put = { method: 'PUT', headers, body: String(isOn) };
  await until('the flag is set', async () => {
    return (await fetch(`${host.url}/flags/new-checkout`, put)).ok;
  });
  for (const { name, host } of running) {
    await until(`${name} has the flag`, async () => {
      return (await checkoutAt(host.url)) === (isOn ? 'new' : 'old');
    });
  }
}

async function checkoutAt(url: string): Promise<string> {
  const response = await fetch(`${url}/checkout`, { headers: { connection: 'close' } });
  return ((await response.json()) as { checkout: string }).checkout;
}

async function playWeek(service: Service, tell: (text: string) => void): Promise<void> {
  await service.startOnNewHosts(3);
  const begunAt = Date.now();
  // A job that the cluster has not stored yet cannot survive a crash of all replicas.
  await until('the first report begins', () => workOf(service.replicas, REPORT).length > 0);
  await setFlag(service, true);
  for (let round = 0; round < Number(WEEK_ROUNDS ?? 1); round++) {
    const events = Object.entries({ ...EVENTS, ...(WEEK_ROUNDS && RARE_EVENTS) });
    for (const [name, happen] of random.shuffle(events)) {
      tell(`${Date.now()}: ${name}`);
      await happen(service);
      await checkFlag(service);
      assertExclusive(service.replicas);
    }
  }
  const endedAt = Date.now();
  tell(`${endedAt}: the end`);
  const missing = () => missingTicks(service.replicas, begunAt, endedAt);
  await until('all ticks are complete', () => missing().length === 0).catch((cause: unknown) => {
    const ticks = missing();
    const summary = `these ticks after ${new Date(begunAt).toISOString()} are not complete`;
    const lines = linesAbout(service, ticks[0] ?? '').join('');
    throw new Error(`${summary}: ${ticks.join(', ')}\n${lines}`, { cause });
  });
  const hasShare = (replica: Replica) => workOf([replica], TENANT).filter(isRunning).length === 2;
  await until('each replica has two tenants', () => service.running.every(hasShare));
  await Promise.all(service.running.map((replica) => replica.stop()));
  assertExclusive(service.replicas);
  const interrupted = workOf(service.replicas, REPORT).filter(({ isSent }) => !isSent);
  tell(`${service.replicas.length} processes, ${interrupted.length} interrupted reports`);
}

/** The lines of all replicas as JSON, in the order of time. */
function allLines({ replicas }: Service): string[] {
  return replicas
    .flatMap(({ name, lines }) => lines.map((line) => ({ replica: name, ...line })))
    .sort((a, b) => a.time - b.time)
    .map((line) => `${JSON.stringify(line)}\n`);
}

/** The lines that name the tick or its neighbors, and those about the job as a whole. */
function linesAbout(service: Service, tick: string): string[] {
  const times = [-TICK_MS, 0, TICK_MS].map((ms) => new Date(Date.parse(tick) + ms).toJSON());
  const words = [...times, '"job":'];
  return allLines(service).filter((line) => words.some((word) => line.includes(word)));
}

/** Returns the path of the file. */
function saveLogs(service: Service): string {
  const path = join(tmpdir(), `raftkv-week-${WEEK_SEED}.log`);
  writeFileSync(path, allLines(service).join(''));
  return path;
}

test(`a week of the example, seed ${WEEK_SEED}`, { skip }, async (t) => {
  const service = new Service(await Sandbox.create());
  t.after(() => Promise.all(service.running.map((replica) => replica.kill())));
  let isPassed = false;
  try {
    await playWeek(service, (text) => t.diagnostic(text));
    isPassed = true;
  } finally {
    if (!isPassed || WEEK_ROUNDS) t.diagnostic(`the logs are in ${saveLogs(service)}`);
  }
});
