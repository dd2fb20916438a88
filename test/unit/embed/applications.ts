import assert from 'node:assert/strict';
import cluster from 'node:cluster';
import { EventEmitter, once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeOptions } from '../../../src/index.js';
import type { Commands } from './application-child.js';
import { atEnd, folder } from './support.js';

interface ApplicationReply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: Error;
}

/** A process with an embedded node: a worker of node:cluster that runs application-child.ts. */
export class Application {
  /** Resolves to the exit code. */
  readonly exited: Promise<unknown>;
  readonly #worker;
  /** Emits each reply under the id of its command. The process sends 0 when it listens. */
  readonly #replies = new EventEmitter();
  readonly #listens = once(this.#replies, '0');
  #lastId = 0;

  constructor(options: NodeOptions, execArgv: string[] = []) {
    // The compiled file, beside this one.
    cluster.setupPrimary({ exec: join(import.meta.dirname, 'application-child.js'), execArgv });
    this.#worker = cluster.fork({ NODE_UNDER_TEST: JSON.stringify(options) });
    this.#worker.on('message', (reply: ApplicationReply) =>
      this.#replies.emit(`${reply.id}`, reply),
    );
    this.exited = once(this.#worker, 'exit').then(([code]: unknown[]) => code);
    atEnd(() => this.kill());
  }

  async ask<Name extends keyof Commands>(name: Name, ...values: Parameters<Commands[Name]>) {
    await this.#listens;
    const id = ++this.#lastId;
    this.#worker.send([id, name, ...values]);
    const ended = this.exited.then(() => assert.fail(`the process has ended during ${name}`));
    const [reply] = (await Promise.race([once(this.#replies, `${id}`), ended])) as [
      ApplicationReply,
    ];
    const { result, error } = reply;
    if (error) throw Object.assign(new Error(error.message), error);
    return result as Awaited<ReturnType<Commands[Name]>>;
  }

  /** Blocks its event loop until the returned function is called. */
  async block(): Promise<() => void> {
    const path = join(folder(), 'blocked');
    writeFileSync(path, '');
    await this.ask('blockWhile', path);
    return () => rmSync(path);
  }

  /** Closes the node, and checks that the process then ends by itself. */
  async close(): Promise<void> {
    await this.ask('close');
    this.#worker.process.disconnect();
    assert.equal(await this.exited, 0);
  }

  async crash(how: 'exit' | 'throw'): Promise<void> {
    await this.#listens;
    this.#worker.send([0, 'crash', how]);
    assert.equal(await this.exited, 1);
  }

  signal(signal: NodeJS.Signals): void {
    this.#worker.process.kill(signal);
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.exited;
  }
}

/** Starts one process for each of the options, and waits until all are ready. */
export async function startApplications(all: readonly NodeOptions[]): Promise<Application[]> {
  const applications = all.map((options) => new Application(options));
  await Promise.all(applications.map((application) => application.ask('ready')));
  return applications;
}

/** Moves the only application for which `isIt` holds to the front. */
export async function withFirst(
  applications: readonly Application[],
  isIt: (application: Application) => Promise<boolean>,
) {
  const answers = await Promise.all(applications.map(isIt));
  assert.equal(answers.filter(Boolean).length, 1);
  const sorted = [true, false].flatMap((is) => applications.filter((_, at) => answers[at] === is));
  return sorted as [Application, Application, Application, ...Application[]];
}
