/* Drives Firefox by WebDriver BiDi. Playwright needs a build of its own, or the newest release. */
import { once } from 'node:events';
import { workFolder } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { Running } from '../cli/processes.js';

/** WebDriver's codes for these keys. */
export const CONTROL = '\ue009';
export const END = '\ue010';

interface Result {
  readonly contexts?: readonly { readonly context: string }[];
  readonly result?: { readonly value: unknown };
}

export class Firefox {
  #context = '';
  #lastId = 0;

  private constructor(
    private readonly process: Running,
    private readonly socket: WebSocket,
  ) {}

  static async start(program: string): Promise<Firefox> {
    const args = ['--headless', '--remote-debugging-port=0', '--profile', workFolder('firefox')];
    const process = new Running(args, {}, { program: [program] });
    const [, url] = await process.said(/BiDi listening on (ws:\S+)\n/);
    const firefox = new Firefox(process, new WebSocket(`${url}/session`));
    await once(firefox.socket, 'open');
    await firefox.#send('session.new', { capabilities: {} });
    firefox.#context = (await firefox.#send('browsingContext.getTree', {})).contexts![0]!.context;
    return firefox;
  }

  async open(url: string): Promise<void> {
    await this.#send('browsingContext.navigate', { context: this.#context, url, wait: 'complete' });
  }

  /** Waits for an element, gives it the focus, and presses these keys together. */
  async press(selector: string, ...keys: readonly string[]): Promise<void> {
    const context = this.#context;
    const element = `document.querySelector(${JSON.stringify(selector)})`;
    const expression = `${element}?.focus(), ${element} !== null`;
    const focus = { expression, target: { context }, awaitPromise: false };
    await until(`the page has ${selector}`, async () => {
      return (await this.#send('script.evaluate', focus)).result?.value === true;
    });
    const actions = ['keyDown', 'keyUp'].flatMap((type) => keys.map((value) => ({ type, value })));
    await this.#send('input.performActions', {
      context,
      actions: [{ type: 'key', id: 'keys', actions }],
    });
  }

  async close(): Promise<void> {
    await this.#send('browser.close', {});
    await this.process.ended;
  }

  /** No events are subscribed, so the next message is the response. */
  async #send(method: string, params: object): Promise<Result> {
    this.socket.send(JSON.stringify({ id: ++this.#lastId, method, params }));
    const [{ data }] = (await once(this.socket, 'message')) as [{ data: string }];
    const { result, message } = JSON.parse(data) as { result?: Result; message?: string };
    if (result === undefined) throw new Error(`${method}: ${message}`);
    return result;
  }
}
