import assert from 'node:assert/strict';
import { RaftCluster } from './cluster.js';
import { COMMANDS, PREPARATIONS } from './commands.js';

const RULE = '----';
const COMMENT = /(^|\s)#( .*)?$/;

/**
 * Runs a scenario file, and returns it with the actual output in place of the expected one.
 *
 * @throws Error that names the line of a command which could not run or has broken an invariant
 */
export async function runScenario(text: string): Promise<string> {
  const lines: string[] = [];
  const stage = new Stage();
  let isOutput = false;
  for (const [position, line] of text.split('\n').entries()) {
    if (isOutput && line !== '') continue;
    isOutput = line === RULE;
    lines.push(line);
    const [name, ...words] = line.replace(COMMENT, '').trim().split(/\s+/);
    if (isOutput) {
      lines.push(...stage.output.splice(0));
    } else if (name) {
      await stage.run(name, words).catch((cause: Error) => {
        throw new Error(`line ${position + 1}, '${line}': ${cause.message}`, { cause });
      });
    }
  }
  assert.deepEqual(stage.output, [], `the last commands have no '${RULE}' after them`);
  return lines.join('\n');
}

/** Prepares the members until the first command that needs them running, and then starts them. */
class Stage {
  readonly output: string[] = [];
  #cluster = new RaftCluster([]);
  #hasStarted = false;

  async run(name: string, words: string[]): Promise<void> {
    if (name === 'members') {
      const [voters = [], joiners] = words
        .join()
        .split(',+,')
        .map((names) => names.split(','));
      this.#cluster = new RaftCluster(voters, {}, joiners);
      this.#hasStarted = false;
      return;
    }
    const cluster = this.#cluster;
    const scene = {
      cluster,
      words: words.filter((word) => !word.includes('=')),
      settings: new URLSearchParams(words.join('&')),
      see: (line: string) => this.output.push(line),
    };
    if (!this.#hasStarted) {
      if (PREPARATIONS[name]) return void PREPARATIONS[name](scene);
      this.#hasStarted = true;
      await cluster.start();
    }
    assert.ok(COMMANDS[name], 'unknown command');
    await COMMANDS[name](scene);
    await cluster.drain();
    for (const reason of cluster.rejections.splice(0)) scene.see(`malformed: ${reason}`);
    for (const member of cluster.all) {
      for (const { message } of member.failures.splice(0)) {
        scene.see(`${member.name}: stopped, ${message}`);
      }
    }
  }
}
