import assert from 'node:assert/strict';
import type { IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ApiServer } from './api-server.js';

const PATH = '/api/v1/namespaces/default/configmaps';
const PAUSE_AFTER_FAILURE_MS = 50;
const PAGE = 500;
/** Every fourth object is deleted again. */
const DELETED = 4;

interface ConfigMap {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
  readonly data: { readonly step: string };
}

interface List {
  readonly metadata: { readonly resourceVersion: string; readonly continue?: string };
  readonly items: readonly ConfigMap[];
}

const ABSENT = 'absent';

/**
 * Clients that create, patch and delete objects all the time, and remember what the API server has
 * acknowledged.
 */
export class Writers {
  /**
   * The states in which an object can be, by name. There are several if a request got no clear
   * response.
   */
  readonly #possible = new Map<string, readonly string[]>();
  readonly #running: Promise<void>[] = [];
  #isStopped = false;
  acknowledged = 0;
  failed = 0;

  constructor(
    readonly server: ApiServer,
    count: number,
  ) {
    for (let writer = 0; writer < count; writer++) this.#running.push(this.#write(writer));
  }

  /** Resolves when another `count` requests have been acknowledged. */
  async progress(count: number, timeoutMs = 300_000): Promise<void> {
    const wanted = this.acknowledged + count;
    const deadline = performance.now() + timeoutMs;
    while (this.acknowledged < wanted) {
      if (performance.now() > deadline) {
        throw new Error(`${wanted - this.acknowledged} of ${count} writes are missing`);
      }
      await sleep(20);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  /** Asserts that each object is in a state that the responses allow. @param states by name */
  assertKept(states: ReadonlyMap<string, string>): void {
    const wrong = [...this.#possible].filter(
      ([name, possible]) => !possible.includes(states.get(name) ?? ABSENT),
    );
    const examples = wrong
      .slice(0, 5)
      .map(
        ([name, possible]) => `${name}: ${states.get(name)} instead of ${possible.join(' or ')}`,
      );
    assert.equal(
      wrong.length,
      0,
      `${wrong.length} of ${this.#possible.size} objects are wrong: ${examples.join(', ')}`,
    );
    for (const name of states.keys()) {
      assert.ok(this.#possible.has(name), `nobody has created ${name}`);
    }
  }

  async #write(writer: number): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const name = `writer-${writer}-${n}`;
      const metadata = { name, labels: { writer: String(writer) } };
      this.#possible.set(name, [ABSENT]);
      if (!(await this.#change(name, '1', 'POST', PATH, { metadata, data: { step: '1' } }))) {
        continue;
      }
      if (!(await this.#change(name, '2', 'PATCH', `${PATH}/${name}`, { data: { step: '2' } }))) {
        continue;
      }
      if (n % DELETED === 0) await this.#change(name, ABSENT, 'DELETE', `${PATH}/${name}`);
    }
  }

  /**
   * @returns whether the change was acknowledged. If not, nothing else may be done with the object.
   */
  async #change(
    name: string,
    state: string,
    method: string,
    path: string,
    body?: object,
  ): Promise<boolean> {
    const before = this.#possible.get(name) ?? [];
    this.#possible.set(name, [...before, state]);
    const reply = await this.server.send(method, path, body);
    if (reply.status >= 200 && reply.status < 300) {
      this.#possible.set(name, [state]);
      this.acknowledged++;
      return true;
    }
    this.failed++;
    await sleep(PAUSE_AFTER_FAILURE_MS);
    return false;
  }
}

/** Lists all objects in pages, all at the revision of the first. */
export async function list(
  server: ApiServer,
): Promise<{ states: Map<string, string>; resourceVersion: string }> {
  const states = new Map<string, string>();
  for (let next = ''; ;) {
    const reply = await server.send('GET', `${PATH}?limit=${PAGE}&continue=${next}`);
    if (reply.status !== 200) {
      // Begins again, because the revision may have been compacted.
      next = '';
      states.clear();
      await sleep(PAUSE_AFTER_FAILURE_MS);
      continue;
    }
    const { metadata, items } = JSON.parse(reply.body) as List;
    for (const item of items) {
      if (item.metadata.name.startsWith('writer-')) states.set(item.metadata.name, item.data.step);
    }
    next = metadata.continue ?? '';
    if (next === '') return { states, resourceVersion: metadata.resourceVersion };
  }
}

/**
 * The median duration of a consistent list with a selector that matches nothing, in milliseconds.
 */
export async function selectorListMs(server: ApiServer, times = 51): Promise<number> {
  const durations: number[] = [];
  for (let i = 0; i < times; i++) {
    const started = performance.now();
    const { status } = await server.send('GET', `${PATH}?labelSelector=writer%3Dnobody`);
    assert.equal(status, 200);
    durations.push(performance.now() - started);
  }
  return durations.sort((a, b) => a - b)[times >> 1] as number;
}

interface WatchEvent {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR';
  readonly object: ConfigMap & { readonly code?: number; readonly message?: string };
}

const GONE = 410;

/**
 * Follows all objects like a controller of Kubernetes: lists them, then watches, and watches again
 * when the watch ends.
 */
export class Mirror {
  states = new Map<string, string>();
  watches = 0;
  /**
   * How often a watch could not continue where the last one had ended. The first list counts too.
   */
  lists = 0;
  /** Events that came out of order. */
  readonly disordered: string[] = [];
  #resourceVersion = '';
  #isStopped = false;
  #response: IncomingMessage | null = null;
  readonly #running: Promise<void>;

  constructor(readonly server: ApiServer) {
    this.#running = this.#run();
  }

  /** Resolves when the mirror has the same objects as `expected`. */
  async reach(expected: ReadonlyMap<string, string>, timeoutMs = 60_000): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    assert.deepEqual(this.disordered, []);
    const differs = () => [...expected].some(([name, state]) => this.states.get(name) !== state);
    while (this.states.size !== expected.size || differs()) {
      if (performance.now() > deadline) {
        assert.deepEqual(this.states, expected, 'a watch has missed events');
      }
      await sleep(50);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#response?.destroy();
    await this.#running;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      if (this.#resourceVersion === '') {
        ({ states: this.states, resourceVersion: this.#resourceVersion } = await list(this.server));
        this.lists++;
      }
      this.watches++;
      await this.#watch().catch(() => sleep(PAUSE_AFTER_FAILURE_MS));
    }
  }

  async #watch(): Promise<void> {
    const path = `${PATH}?watch=true&allowWatchBookmarks=true&timeoutSeconds=600&resourceVersion=${this.#resourceVersion}`;
    const response = await this.server.open('GET', path);
    this.#response = response;
    let text = '';
    for await (const chunk of response.setEncoding('utf8')) {
      const lines = (text + (chunk as string)).split('\n');
      text = lines.pop() ?? '';
      for (const line of lines) this.#receive(JSON.parse(line) as WatchEvent);
    }
  }

  #receive({ type, object }: WatchEvent): void {
    if (type === 'ERROR') {
      if (object.code === GONE) this.#resourceVersion = '';
      return;
    }
    const { name, resourceVersion } = object.metadata;
    if (BigInt(resourceVersion) < BigInt(this.#resourceVersion)) {
      this.disordered.push(`${name} at revision ${resourceVersion} after ${this.#resourceVersion}`);
    }
    this.#resourceVersion = resourceVersion;
    if (type === 'DELETED') {
      this.states.delete(name);
    } else if (type !== 'BOOKMARK' && name.startsWith('writer-')) {
      this.states.set(name, object.data.step);
    }
  }
}
