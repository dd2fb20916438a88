// The application in the folder pm2, with an embedded member, in four workers of PM2.
import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { copyOf, missing, run } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { cleanUp, folder } from '../../unit/embed/support.js';

after(cleanUp);

const root = fileURLToPath(new URL('../../..', import.meta.url));
const WORKERS = 4;

test(
  'PM2: each tick runs once, also across a kill and a reload',
  { skip: missing('npm') },
  async (t) => {
    const installed = copyOf('pm2');
    await run('npm', ['install', '--no-audit', '--no-fund'], { cwd: installed });
    const cwd = folder();
    mkdirSync(join(cwd, 'node_modules'));
    symlinkSync(root, join(cwd, 'node_modules', 'raftkv'));
    copyFileSync(join(installed, 'app.mjs'), join(cwd, 'app.mjs'));
    writeFileSync(join(cwd, 'events.log'), '');
    const env = { ...process.env, PM2_HOME: join(cwd, 'pm2') };
    const pm2 = (...args: string[]) =>
      run(join(installed, 'node_modules/.bin/pm2'), args, { cwd, env });
    t.after(() => pm2('kill'));

    /** The process id and the value of each event of this kind. */
    const events = (kind: string) =>
      readFileSync(join(cwd, 'events.log'), 'utf8')
        .split('\n')
        .map((line) => line.split(' '))
        .filter(([first]) => first === kind)
        .map(([, pid, ...words]) => ({ pid: Number(pid), value: words.join(' ') }));
    const ticks = () => events('tick').map(({ value }) => Number(value));
    const untilServing = async (starts: number): Promise<void> => {
      await until(`${starts} workers were ready`, () => events('ready').length >= starts);
      const before = ticks().length;
      await until('ten more ticks have run', () => ticks().length >= before + 10);
    };

    const timeouts = ['--kill-timeout', '30000', '--wait-ready', '--listen-timeout', '60000'];
    await pm2('start', 'app.mjs', '--instances', String(WORKERS), ...timeouts);
    await untilServing(WORKERS);
    const [host, ...otherHosts] = events('member');
    assert.ok(host);
    assert.deepEqual(otherHosts, []);

    process.kill(host.pid, 'SIGKILL');
    await untilServing(WORKERS + 1);
    assert.equal(events('member').length, 2);
    const [first, last] = [Math.min(...ticks()), Math.max(...ticks())];
    await until(
      'no tick is missing',
      () => new Set(ticks().filter((tick) => tick <= last)).size > last - first,
    );

    await pm2('reload', 'app');
    await untilServing(2 * WORKERS + 1);
    await pm2('stop', 'app');
    assert.equal(events('closed').length, 2 * WORKERS);

    // The killed worker may have done a tick without recording it. Then `once` repeats it.
    const isRepeated = (tick: string) =>
      ticks().filter((printed) => printed === Number(tick)).length > 1;
    const repeated = events('tick').filter(({ value }) => isRepeated(value));
    const bySurvivors = repeated.filter(({ pid }) => pid !== host.pid).map(({ value }) => value);
    assert.deepEqual(bySurvivors.sort(), [...new Set(repeated.map(({ value }) => value))].sort());
    assert.deepEqual(events('error'), []);
    t.diagnostic(`${ticks().length} ticks, ${bySurvivors.length} repeated after the kill`);

    assert.deepEqual(events('warning'), []);
    await pm2('start', 'app.mjs', '--name', 'without-timeout');
    await until('the default kill timeout is reported', () => events('warning').length > 0);
  },
);
