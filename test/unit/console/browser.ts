import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import { type Browser, chromium, type Page } from 'playwright-core';

/** Returns the path of the first of these programs in the PATH. */
export function findProgram(...names: readonly string[]): string | undefined {
  return (process.env['PATH'] ?? '')
    .split(delimiter)
    .flatMap((folder) => names.map((name) => join(folder, name)))
    .find((path) => existsSync(path));
}

const executablePath = findProgram('chromium', 'chromium-browser', 'google-chrome');

/** For the option `skip` of tests that need a browser. */
export const skip = executablePath === undefined && 'Chromium is not installed';

/** The browser finds 127.0.0.1 under this name, and does not treat it as a secure context. */
export const HOST_NAME = 'member.test';

export function startBrowser(): Promise<Browser> {
  assert.ok(executablePath !== undefined);
  // Containers have neither user namespaces for the sandbox nor a large /dev/shm.
  const forContainers = ['--no-sandbox', '--disable-dev-shm-usage'];
  // An emulated graphics card, and a new process for each page, would double the CPU time.
  const forSpeed = [
    '--disable-gpu',
    '--disable-software-rasterizer',
    '--disable-site-isolation-trials',
    '--renderer-process-limit=1',
  ];
  const args = [...forContainers, ...forSpeed, `--host-resolver-rules=MAP ${HOST_NAME} 127.0.0.1`];
  return chromium.launch({ executablePath, args });
}

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

interface Violation {
  readonly id: string;
  readonly nodes: readonly { readonly html: string; readonly failureSummary: string }[];
}

/** What the page violates of WCAG 2.2 AA. */
export async function violations(page: Page): Promise<readonly string[]> {
  // The page permits no inline scripts, but the debugger of the browser may run some.
  await page.evaluate(axe);
  const found = await page.evaluate(async () => {
    const { axe } = globalThis as unknown as {
      axe: { run(options: object): Promise<{ violations: readonly Violation[] }> };
    };
    const tags = ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'];
    return (await axe.run({ runOnly: { type: 'tag', values: tags } })).violations;
  });
  return found.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`),
  );
}
