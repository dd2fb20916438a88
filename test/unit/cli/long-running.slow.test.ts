// Commands that run until a signal, a lost lock or a closed output ends them. Each needs a process
// of its own.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  closeSync,
  cpSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { type EmbeddedNode, startNode } from '../../../src/index.js';
import { beforeSecondSignal, DOUBLED_SIGNALS } from '../../support/signals.js';
import { needs } from '../../support/systems.js';
import { until } from '../../support/until.js';
import { command } from './in-process.js';
import { isAlive, Running, type RunningOptions } from './processes.js';
import { executable, isBuilt, run } from './raftkv.js';

const skip = !isBuilt && 'build it first: npm run build';
const folder = mkdtempSync(join(tmpdir(), 'raftkv-long-running-'));
let node: EmbeddedNode;
before(async () => {
  node = await startNode({
    name: 'n1',
    dataDir: join(folder, 'n1'),
    listenClientUrls: ['http://127.0.0.1:0'],
  });
  await node.ready();
});
after(async () => {
  await node.close();
  rmSync(folder, { recursive: true });
});

const running: Running[] = [];
const workers: (() => void)[] = [];
afterEach(async () => {
  for (const finish of workers.splice(0)) finish();
  for (const child of running.splice(0)) await child.kill();
});

function start(args: readonly string[], options?: RunningOptions, environment = {}): Running {
  const variables = { RAFTKV_ENDPOINTS: node.clientUrls.join(), ...environment };
  const started = new Running(args, variables, options);
  running.push(started);
  return started;
}

/** What a short command prints. */
async function printed(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await command(args, {
    environment: { RAFTKV_ENDPOINTS: node.clientUrls.join() },
  });
  assert.equal(code, 0, stderr);
  return stdout;
}

const keysBelow = async (prefix: string): Promise<string[]> =>
  (await printed('get', '--prefix', prefix, '--keys-only'))
    .split('\n')
    .filter((line) => line !== '');

test('lock runs one command at a time, and exits with its exit code', { skip }, async () => {
  const script =
    'test -n "$ETCD_LOCK_REV" && echo "$ETCD_LOCK_KEY" && echo begin && sleep 0.1 && echo end && exit 7';
  for (const locker of [
    start(['lock', 'l', 'sh', '-c', script]),
    start(['lock', 'l', 'sh', '-c', script]),
  ]) {
    assert.equal(await locker.ended, 7, locker.stderr);
    assert.match(locker.stdout, /^l\/[0-9a-f]+\nbegin\nend\n$/);
  }
  assert.deepEqual(await keysBelow('l/'), []);
  const missing = start(['lock', 'l', 'no-such-program']);
  assert.equal(await missing.ended, 1);
  assert.match(missing.stderr, /^Error: no-such-program does not exist\n$/);
  assert.equal(await start(['lock', 'l', '--', 'sh', '-c', 'kill -9 $$']).ended, 128 + 9);
});

test('lock --wait gives up with exit code 8, and leaves nothing behind', { skip }, async () => {
  const holder = start(['lock', '--ttl=60', '--wait=0', 'busy']);
  const [key] = await holder.said(/^busy\/[0-9a-f]+\n/m);
  const leases = (await printed('lease', 'list')).split('\n');
  for (const wait of ['0', '200ms']) {
    const late = start(['lock', '--ttl=60', '--wait', wait, 'busy', 'echo', 'ran']);
    assert.equal(await late.ended, 8, late.stderr);
    assert.equal(late.stdout, '');
    assert.match(late.stderr, /^Error: .*busy was not free within \d+ ms: it is held by process /);
    assert.deepEqual(await keysBelow('busy/'), [key.trim()]);
    const [, ...left] = (await printed('lease', 'list')).split('\n');
    const added = left.filter((lease) => !leases.includes(lease));
    assert.deepEqual(added, []);
  }
  // Longer than a timer of Node.js can be.
  const patient = start(['lock', '--wait=1000h', 'busy', 'echo', 'ran']);
  await until('the second one waits', async () => (await keysBelow('busy/')).length === 2);
  holder.signal('SIGTERM');
  assert.equal(await patient.ended, 0, patient.stderr);
  assert.equal(patient.stdout, 'ran\n');
});

test('lock passes -h and --help on to its command', { skip }, async () => {
  const locked = start(['lock', 'l', 'echo', '-h', '--help']);
  assert.equal(await locked.ended, 0, locked.stderr);
  assert.equal(locked.stdout, '-h --help\n');
});

test('lock ends its command when the lock is lost, first with SIGTERM', { skip }, async () => {
  // The shell would report on stderr that the signal has ended `sleep`.
  const script = 'trap "echo terminated" TERM; echo $$; while :; do sleep 0.1; done 2>/dev/null';
  const holder = start(['lock', '--ttl=30', 'lost', 'sh', '-c', script]);
  const [, pid = ''] = await holder.said(/^(\d+)\n/m);
  await printed('del', '--prefix', 'lost/');
  assert.equal(await holder.ended, 75);
  assert.match(holder.stdout, /terminated/);
  assert.match(holder.stderr, /^lock lost is lost or at risk \(.*\); terminating the command\n$/);
  assert.ok(!isAlive(Number(pid)));
});

test('lock passes SIGTERM to its command, and then releases the lock', { skip }, async () => {
  const holder = start([
    'lock',
    's',
    'sh',
    '-c',
    'trap "exit 3" TERM; echo ready; while :; do sleep 0.05; done',
  ]);
  await holder.said(/ready/);
  holder.signal('SIGTERM');
  assert.equal(await holder.ended, 3);
  assert.deepEqual(await keysBelow('s/'), []);
});

test('lock without a command holds the lock until it is interrupted', { skip }, async () => {
  await printed('put', 'h/plain', 'x');
  const holder = start(['lock', 'h']);
  const [key] = await holder.said(/^h\/[0-9a-f]+\n/m);
  await printed('del', 'h/plain');
  const waiting = start(['lock', 'h']);
  await until('the second one waits', async () => (await keysBelow('h/')).length === 2);
  waiting.signal('SIGINT');
  assert.equal(await waiting.ended, 1);
  assert.equal(waiting.stderr, 'Error: interrupted while waiting for lock h\n');
  assert.deepEqual(await keysBelow('h/'), [key.trim()]);
  holder.signal('SIGTERM');
  assert.equal(await holder.ended, 0);
  assert.deepEqual(await keysBelow('h/'), []);
});

/** Gives a program a terminal. */
const hasScript = /util-linux/.test(
  spawnSync('script', ['--version'], { encoding: 'utf8' }).stdout ?? '',
);

/** Runs a line of the shell in a terminal. */
const inTerminal = (line: string) =>
  start(['-qec', line, '/dev/null'], { stdin: 'pipe', program: ['script'] });
const RAFTKV = `"${process.execPath}" "${executable}"`;
const withTerminal = { skip: skip || !hasScript };

test('Ctrl-C sends one SIGINT to the command of lock', withTerminal, async () => {
  // A shell would count two signals that come together as one.
  const tell =
    'let count = 0; process.on("SIGINT", () => count++); console.log("ready"); setInterval(() => count && console.log("got"), 10); ' +
    'process.on("SIGTERM", () => { console.log(`count=${count}`); process.exit(); })';
  const line = `echo pid=$$; exec "${process.execPath}" "${executable}" lock front '${process.execPath}' -e '${tell}'`;
  const terminal = inTerminal(line);
  const [, pid = ''] = await terminal.said(/pid=(\d+)/);
  await terminal.said(/ready/);
  terminal.writeInput('\x03');
  await terminal.said(/got/);
  process.kill(Number(pid), 'SIGTERM');
  await terminal.said(/count=1\r\n/);
});

/** A script that reports SIGTERM, but continues until it is deleted. */
function worker() {
  const file = join(folder, 'worker.sh');
  const trap = 'trap "echo got TERM" TERM';
  writeFileSync(file, `${trap}; echo working; while test -e "$0"; do sleep 0.05; done`);
  const finish = () => rmSync(file, { force: true });
  workers.push(finish);
  return { line: `sh ${file}`, finish };
}

for (const [kind, script] of Object.entries({
  'a child': 'WORK; echo continued',
  'a child without environment': 'env -i WORK; echo continued',
  'a child in another process group': 'timeout 1000 WORK; echo continued',
  'an orphan': '(WORK &); exec sleep 1000',
})) {
  test(`lock passes SIGTERM to ${kind} of its command, and waits for it`, { skip }, async () => {
    const { line, finish } = worker();
    const holder = start(['lock', 'tree', 'sh', '-c', script.replace('WORK', line)]);
    await holder.said(/working/);
    holder.signal('SIGTERM');
    await holder.said(/got TERM[^]*waiting for/);
    assert.equal((await keysBelow('tree/')).length, 1);
    finish();
    assert.equal(await holder.ended, 143);
    assert.doesNotMatch(holder.stdout, /continued/);
    assert.deepEqual(await keysBelow('tree/'), []);
  });
}

for (const [kind, script] of Object.entries({
  'the command': 'exec WORK',
  'a child without environment': 'env -i WORK; echo continued',
  'an orphan': '(WORK &); exec sleep 60',
})) {
  test(`kill -9 of lock ends ${kind}, first with SIGTERM`, { skip }, async () => {
    const name = `nine/${kind}`;
    const holder = start(['lock', name, 'sh', '-c', script.replace('WORK', worker().line)]);
    await holder.said(/working/);
    holder.signal('SIGKILL');
    await until('no process has the output open', () => !holder.isRunning);
    assert.match(holder.stdout, /got TERM/);
    assert.doesNotMatch(holder.stdout, /continued/);
  });
}

test('kill -9 of lock ends the processes that have survived SIGTERM', { skip }, async () => {
  const holder = start(['lock', 'survivor', 'sh', '-c', `env -i ${worker().line}; true`]);
  await holder.said(/working/);
  holder.signal('SIGTERM');
  await holder.said(/got TERM[^]*waiting for/);
  holder.signal('SIGKILL');
  await until('no process has the output open', () => !holder.isRunning);
  assert.equal(await holder.ended, 'SIGKILL');
});

test(
  'the watchdog of lock gets no variable for its shell',
  { skip: skip || needs('/proc').skip },
  async () => {
    // With TMOUT, the `read` of bash gives up, and the watchdog would end the command.
    const script = 'echo "working with $TMOUT"; exec sleep 60';
    const holder = start(['lock', 'tmout', 'sh', '-c', script], undefined, { TMOUT: '1' });
    await holder.said(/working with 1/);
    const children = readFileSync(`/proc/${holder.pid}/task/${holder.pid}/children`, 'utf8');
    const environments = children
      .trim()
      .split(' ')
      .map((pid) => readFileSync(`/proc/${pid}/environ`, 'utf8'));
    assert.doesNotMatch(
      environments.find((text) => text.includes('ENDER=')) ?? assert.fail(),
      /TMOUT/,
    );
  },
);

test('passwords vanish from the process list', { skip: skip || needs('/proc').skip }, async () => {
  for (const args of [
    ['--user', 'alice:hunter2', 'put', 'k'],
    ['put', 'k', '--user=alice:hunter2'],
    ['put', 'k', '--user=alice', '--password', 'hunter2', '--password=hunter2'],
    ['put', 'k', '--auth-jwt-token', 'hunter2'],
    ['user', 'add', 'bob:hunter2', '--user=alice'],
    ['user', 'add', 'bob', '--new-user-password=hunter2', '--user=alice'],
  ]) {
    // Each command waits for stdin.
    const waiting = start(args, { stdin: 'pipe' });
    const shown = () => readFileSync(`/proc/${waiting.pid}/cmdline`, 'utf8');
    await until(`${args.join(' ')} is hidden`, () => /^raftkv .*\*/.test(shown()));
    assert.doesNotMatch(shown(), /hunter2/);
  }
  const plain = start(['lock', 'plain', 'sh', '-c', 'cat /proc/$PPID/cmdline']);
  assert.equal(await plain.ended, 0);
  assert.ok(plain.stdout.startsWith(`${process.execPath}\0${executable}\0lock\0`), plain.stdout);
});

test('lock kills the children of its command when the lock is lost', { skip }, async () => {
  const holder = start(['lock', 'killed', 'sh', '-c', `${worker().line}; true`]);
  await holder.said(/working/);
  await printed('del', '--prefix', 'killed/');
  await until('no process has the output open', () => !holder.isRunning);
  assert.equal(await holder.ended, 75);
});

test('lock does not wait for a daemon that its command has started', { skip }, async () => {
  const holder = start(['lock', 'daemon', 'sh', '-c', `setsid ${worker().line} >/dev/null 2>&1 &`]);
  await until('it ends', () => !holder.isRunning);
  assert.equal(await holder.ended, 0);
});

test('lock does not wait for a service that its command leaves behind', { skip }, async () => {
  const script = `nohup ${worker().line} >/dev/null 2>&1 & echo $!`;
  const holder = start(['lock', 'service', '--', 'sh', '-c', script]);
  await until('it ends', () => !holder.isRunning);
  assert.equal(await holder.ended, 0);
  assert.ok(isAlive(Number(holder.stdout)));
  assert.deepEqual(await keysBelow('service/'), []);
});

test('lock waits for the children of a command that a signal has ended', { skip }, async () => {
  const { line, finish } = worker();
  const holder = start(['lock', 'killed', '--', 'sh', '-c', `${line} >/dev/null 2>&1 & kill $$`]);
  await holder.said(/waiting for/);
  assert.equal((await keysBelow('killed/')).length, 1);
  finish();
  assert.equal(await holder.ended, 143);
});

test('the command of lock reads from stdin and from /dev/tty', withTerminal, async () => {
  const script = 'echo ready; read a; read b </dev/tty; echo "$a and $b"';
  const terminal = inTerminal(`${RAFTKV} lock tty sh -c '${script}' | cat`);
  await terminal.said(/ready/);
  terminal.writeInput('one\ntwo\n');
  await terminal.said(/one and two/);
  assert.equal(await terminal.ended, 0);
});

test('a second Ctrl-C terminates the background processes of lock', withTerminal, async () => {
  const { line, finish } = worker();
  const terminal = inTerminal(`exec ${RAFTKV} lock twice sh -c '${line} & wait'`);
  await terminal.said(/working/);
  terminal.writeInput('\x03');
  await terminal.said(/waiting for/);
  terminal.writeInput('\x03');
  await terminal.said(/got TERM/);
  assert.equal((await keysBelow('twice/')).length, 1);
  finish();
  assert.equal(await terminal.ended, 130);
});

test(
  'watch passes SIGTERM to its command, and waits for it, even if it arrives twice',
  { skip },
  async () => {
    const { line, finish } = worker();
    await printed('put', 'watched', 'x');
    const watching = start(
      ['watch', 'watched', '--rev=1', '--', 'sh', '-c', `${line}; true`],
      {},
      DOUBLED_SIGNALS,
    );
    await watching.said(/working/);
    watching.signal('SIGTERM');
    await watching.said(/got TERM[^]*waiting for/);
    finish();
    assert.equal(await watching.ended, 'SIGTERM');
  },
);

for (const [kind, script, signal] of [
  ['its command', 'exec WORK', 'SIGTERM'],
  ['a child of its command', 'WORK; true', 'SIGINT'],
] as const) {
  test(`a second signal ends watch and kills ${kind}`, { skip }, async () => {
    const line = `trap "" INT; ${script.replace('WORK', worker().line)}`;
    await printed('put', 'watched', 'x');
    const watching = start(['watch', 'watched', '--rev=1', '--', 'sh', '-c', line]);
    await watching.said(/working/);
    watching.signal('SIGTERM');
    await watching.said(/got TERM/);
    await beforeSecondSignal();
    watching.signal(signal);
    await until('no process has the output open', () => !watching.isRunning);
    assert.equal(await watching.ended, signal);
  });
}

test('put and txn prompt at a terminal', withTerminal, async () => {
  const terminal = inTerminal(`${RAFTKV} put typed && ${RAFTKV} txn`);
  await terminal.said(/Type the value.*Ctrl-D/);
  terminal.writeInput('text\n\x04');
  await terminal.said(/OK[^]*empty line[^]*compares:/);
  terminal.writeInput('\nget typed\n\n\n');
  await terminal.said(/SUCCESS\s+typed\s+text/);
});

test('put reads its value from the terminal after the password', withTerminal, async () => {
  const terminal = inTerminal(`${RAFTKV} --user alice put prompted`);
  await terminal.said(/Password:/);
  terminal.writeInput('secret\n');
  await terminal.said(/Type the value/);
  terminal.writeInput('text\n\x04');
  await terminal.said(/OK/);
  assert.equal(await printed('get', 'prompted'), 'prompted\ntext\n\n');
});

test('elect leads until it is interrupted or has lost the leadership', { skip }, async () => {
  const listener = start(['elect', '--listen', 'e']);
  const first = start(['elect', 'e', 'one']);
  await first.said(/^e\/[0-9a-f]+\none\n/);
  await listener.said(/^e\/[0-9a-f]+\none\n/);
  const second = start(['elect', 'e', 'two']);
  first.signal('SIGINT');
  assert.equal(await first.ended, 0);
  await second.said(/^e\/[0-9a-f]+\ntwo\n/);
  await listener.said(/\ntwo\n$/);
  await printed('del', '--prefix', 'e/');
  assert.equal(await second.ended, 1);
  assert.equal(second.stderr, 'Error: elect: session expired\n');
  listener.signal('SIGTERM');
  assert.equal(await listener.ended, 0);
});

test('a signal ends a command that is still connecting', { skip }, async () => {
  // Accepts connections, and never answers.
  const silent = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => silent.once('listening', resolve));
  const { port } = silent.address() as { readonly port: number };
  for (const [args, code] of [
    [['elect', 'e', 'me'], 0],
    [['lock', 'l'], 1],
  ] as const) {
    const connected = new Promise((resolve) => silent.once('connection', resolve));
    const waiting = start([
      ...args,
      '--dial-timeout=1h',
      '--command-timeout=1h',
      `--endpoints=127.0.0.1:${port}`,
    ]);
    await connected;
    waiting.signal('SIGTERM');
    assert.equal(await waiting.ended, code, args.join(' '));
  }
  silent.close();
});

/** Runs a program as process 1, as in a container. */
const AS_PROCESS_1 = ['unshare', '--map-root-user', '--pid', '--kill-child'] as const;
const hasNamespaces = spawnSync(AS_PROCESS_1[0], [...AS_PROCESS_1.slice(1), 'true']).status === 0;

test('signals end a command that is process 1', { skip: skip || !hasNamespaces }, async () => {
  const [, id = ''] = /^lease (\S+) granted/.exec(await printed('lease', 'grant', '1h')) ?? [];
  await printed('put', 'one', 'running');
  for (const [signal, code] of [
    ['SIGTERM', 143],
    ['SIGINT', 130],
  ] as const) {
    for (const [args, expected] of [
      [['watch', 'one', '--rev=1'], code],
      [['lease', 'keep-alive', id], code],
      [['lock', 'first', 'sh', '-c', 'echo running; exec sleep 1000'], code],
      [['elect', 'first', 'running'], 0],
    ] as const) {
      const outer = start(args, { program: [...AS_PROCESS_1, process.execPath, executable] });
      await outer.said(/running|keepalived/);
      const pid = Number(readFileSync(`/proc/${outer.pid}/task/${outer.pid}/children`, 'utf8'));
      process.kill(pid, signal);
      await until(`${signal} ends ${args[0]}`, () => !isAlive(pid));
      assert.equal(await outer.ended, expected, `${args[0]}: ${outer.stderr}`);
      assert.deepEqual(await keysBelow('first/'), []);
    }
  }
});

const WITH_PROC = [...AS_PROCESS_1, '--mount-proc'] as const;
const canMountProc = spawnSync(WITH_PROC[0], [...WITH_PROC.slice(1), 'true']).status === 0;

test('lock as process 1 does not wait for zombies', { skip: skip || !canMountProc }, async () => {
  const { line, finish } = worker();
  const program = [...WITH_PROC, process.execPath, executable];
  const script = `trap "" HUP; ${line} & kill -HUP $PPID`;
  const holder = start(['lock', 'zombie', 'sh', '-c', script], { program });
  await holder.said(/waiting for/);
  finish();
  await until('it ends', () => !holder.isRunning);
  assert.equal(await holder.ended, 0);
});

test('watch runs a command for each event, until one fails', { skip }, async () => {
  const [, revision = ''] =
    /"revision":(\d+)/.exec(await printed('put', 'w', 'a "b"', '-w', 'json')) ?? [];
  await printed('del', 'w');
  const script =
    'echo "$ETCD_WATCH_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"';
  const watching = start(['watch', 'w', `--rev=${revision}`, '--', 'sh', '-c', script]);
  await watching.said(/"DELETE" "w" ""\n/);
  assert.ok(watching.stdout.includes(` "PUT" "w" "a \\"b\\""\n`), watching.stdout);
  const failing = start(['watch', 'w', `--rev=${revision}`, '--', 'false']);
  assert.equal(await failing.ended, 1);
  assert.match(failing.stderr, /^Error: command false ended with exit code 1\n$/);
});

test('watch explains that a value is too large for its command', { skip }, async () => {
  // Each byte is quoted as six, which exceeds the limit of Linux and that of macOS.
  const put = await printed('put', 'large', '\x01'.repeat(300_000), '-w', 'json');
  const [, revision = ''] = /"revision":(\d+)/.exec(put) ?? [];
  const watching = start(['watch', 'large', `--rev=${revision}`, '--', 'true']);
  assert.equal(await watching.ended, 1);
  const cause = `key "large" at revision ${revision}: the event is too large for the environment`;
  assert.ok(watching.stderr.includes(cause), watching.stderr);
  assert.match(watching.stderr, /ETCD_WATCH_VALUE 1800002,.* raftkv watch -w json/);
});

test('a full disk is an error, a closed output is not', { skip }, async () => {
  await printed('put', 'k', 'x');
  const full = openSync('/dev/full', 'w');
  const writing = start(['get', 'k'], { stdout: full });
  assert.equal(await writing.ended, 1);
  assert.match(writing.stderr, /^Error: cannot write to stdout: .*ENOSPC.*\n$/);
  closeSync(full);
  const [, id = ''] = /^lease (\S+) granted/.exec(await printed('lease', 'grant', '9')) ?? [];
  const renewing = start(['lease', 'keep-alive', id]);
  await renewing.said(/keepalived/);
  renewing.stopReading();
  assert.equal(await renewing.ended, 0);
});

test('explains how to build the program when it was not built', async () => {
  cpSync(join(executable, '..'), join(folder, 'bin'), { recursive: true });
  const ran = await run(process.execPath, [join(folder, 'bin', 'raftkv'), 'version']);
  assert.equal(ran.code, 1);
  assert.match(
    ran.stderr,
    /^raftkv is not built yet; run `npm ci && npm run build` in its folder first\n$/,
  );
});
