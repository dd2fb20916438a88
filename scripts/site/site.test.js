// Tests the built site. CHROMIUM names the browser, if it is not `chromium`.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { test } from 'node:test';
import { URL } from 'node:url';
import { chromium } from 'playwright-core';
import { BASE, HTML } from './paths.js';

const HOME = new URL(BASE, 'http://site.localhost');
const pages = readdirSync(HTML, { recursive: true }).filter((name) => name.endsWith('.html'));
const read = (page) => readFileSync(join(HTML, page), 'utf8');

/** The file that a static server would send, or undefined. */
function fileOf({ href, pathname }) {
  const file = decodeURIComponent(pathname.replace(/\/$/, '/index.html').slice(BASE.length));
  return href.startsWith(HOME.href) && existsSync(join(HTML, file)) ? file : undefined;
}

function exists(url) {
  const file = fileOf(url);
  if (file === undefined) return false;
  return url.hash === '' || read(file).includes(`id="${decodeURIComponent(url.hash.slice(1))}"`);
}

test('links within the site lead to a file and an anchor that exist', (t) => {
  const links = pages
    .flatMap((page) =>
      [...read(page).matchAll(/<(?:a|img|link|script)\b[^>]* (?:href|src)="([^"]*)"/g)].map(
        ([, link]) => ({ page, url: new URL(link, HOME + page) }),
      ),
    )
    .filter(({ url }) => url.origin === HOME.origin);
  t.diagnostic(`${links.length} links on ${pages.length} pages`);
  assert.ok(links.length > pages.length);
  const broken = links.filter(({ url }) => !exists(url)).map(({ page, url }) => `${page}: ${url}`);
  assert.deepEqual(broken, []);
});

test('the menu lists only the pages for users, and the entrance for contributors', () => {
  const page = read('docs/index.html');
  assert.match(page, /href="[^"]*CONTRIBUTING\.html"/);
  assert.doesNotMatch(page, /href="[^"]*(contributing|decisions)\//);
});

const program = process.env.CHROMIUM ?? 'chromium';
const executablePath = spawnSync('which', [program], { encoding: 'utf8' }).stdout?.trim();
const skip = !executablePath && `${program} is not installed`;

test('in a browser', { skip }, async (t) => {
  const browser = await chromium.launch({ executablePath });
  t.after(() => browser.close());
  const tab = await browser.newPage({
    viewport: { width: 1366, height: 768 },
    permissions: ['clipboard-read', 'clipboard-write'],
  });
  tab.setDefaultTimeout(120_000);
  const problems = [];
  tab.on('pageerror', (error) => problems.push(`${tab.url()}: ${error.message}`));
  await tab.route('**', (route) => {
    const url = new URL(route.request().url());
    const file = fileOf(url);
    if (file !== undefined) return route.fulfill({ path: join(HTML, file) });
    problems.push(`${tab.url()} loads ${url}`);
    return route.abort();
  });

  await t.test('every diagram is drawn large enough to read', async () => {
    const illustrated = pages.filter((page) => read(page).includes('class="diagram"'));
    assert.notDeepEqual(illustrated, []);
    for (const page of illustrated) {
      await tab.goto(HOME + page);
      for (const diagram of await tab.locator('.diagram').all()) {
        const scale = await diagram
          .locator('> svg')
          .evaluate((svg) => svg.getBoundingClientRect().width / svg.viewBox.baseVal.width);
        assert.ok(scale > 0.6, `${page} shrinks a diagram to ${scale} of its size`);
      }
    }
  });

  await t.test('the copy button copies commands without prompts and output', async () => {
    async function copy(page, hasText) {
      await tab.goto(HOME + page, { waitUntil: 'networkidle' });
      await tab.locator('.language-console', { hasText }).locator('.copy').click();
      await tab.locator('.copied').waitFor();
      return tab.evaluate(() => globalThis.navigator.clipboard.readText());
    }
    assert.match(
      await copy('docs/tutorial.html', 'color green'),
      /^((bin\/|npx )raftkv .*\n?){3}$/,
    );
    assert.match(
      await copy('docs/how-to/systemd.html', 'useradd'),
      /<<END\ndata-dir[^$]*\nEND\nraftkv /,
    );
    assert.match(
      await copy('docs/how-to/kubernetes.html', 'podMonitor'),
      /^helm .*\\\n +--set-file/,
    );
  });

  await t.test('the tables of options fit the screen of a laptop', async () => {
    await tab.goto(`${HOME}config/`, { waitUntil: 'networkidle' });
    const hiddenPixels = await tab
      .locator('table')
      .evaluateAll((tables) => tables.map((table) => table.scrollWidth - table.clientWidth));
    assert.equal(Math.max(...hiddenPixels), 0);
  });

  await t.test('a search for "backup" finds the guide first', async () => {
    await tab.getByRole('button', { name: 'Search' }).click();
    await tab.locator('#localsearch-input').fill('backup');
    const first = await tab.locator('a.result').first().getAttribute('href');
    await tab.keyboard.press('Escape');
    assert.match(first, /how-to\/backups/);
  });

  await t.test('the search finds a section', async () => {
    await tab.getByRole('button', { name: 'Search' }).click();
    await tab.locator('#localsearch-input').fill('fencing token');
    await tab.locator('a.result[href$="coordination.html#the-fencing-token"]').click();
    await tab.locator('#the-fencing-token').waitFor();
  });

  await t.test('the menu leads to the API reference, whose search finds a function', async () => {
    await tab.getByRole('link', { name: 'API reference' }).first().click();
    await tab.waitForURL(`${HOME}api/`, { waitUntil: 'networkidle' });
    await tab.locator('#tsd-search-trigger').click();
    await tab.locator('#tsd-search-input').fill('startNode');
    await tab.locator('#tsd-search-results a[href$=".startNode.html"]').waitFor();
  });

  assert.deepEqual(problems, []);
});
