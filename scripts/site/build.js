// Builds the site in dist/html: the pages with VitePress, and the API reference with TypeDoc.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, extname, join, posix } from 'node:path';
import process from 'node:process';
import { build } from 'vitepress';
import { publishedPage } from '../published-pages.js';
import { BASE, HTML, PAGES, ROOT, SITE } from './paths.js';

const LINK = /(?<=\]\()[^):#\s]+(?=[#)])/g;

/** Only CONTRIBUTING.md leads to these pages. The menu and the search leave them out. */
const FOR_CONTRIBUTORS = /^(docs\/(contributing|decisions)|src|test|bench)\//;
const NOT_SEARCHED = '---\nsearch: false\n---\n\n';

const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, encoding: 'utf8' });
const filesIn = (path) =>
  run('git', 'ls-files', '--cached', '--others', '--exclude-standard', path).trim().split('\n');
const isImage = (path) => /\.(png|svg)$/.test(path);
/** A site that knows where the image is published gets the wording of a release. */
const readPage = (path) =>
  process.env.IMAGE_REGISTRY ? publishedPage(path) : readFileSync(join(ROOT, path), 'utf8');

/** Where the site shows a file or a folder of the repository. */
function pageOf(path) {
  if (isImage(path)) return path;
  if (path.endsWith('.md')) return path.replace(/README\.md$/, 'index.md');
  // A name that ends in .ts would look like a download to the router, and hidden files are skipped.
  return `files/${path.replace(/\/$/, '').replaceAll('.', '-')}.md`;
}

/** Returns a page as it is, a source file as a listing, and a folder as a list of links. */
function markdownOf(path) {
  if (path.endsWith('.md')) {
    return FOR_CONTRIBUTORS.test(path) ? NOT_SEARCHED + readPage(path) : readPage(path);
  }
  const head = `${NOT_SEARCHED}# ${path}\n\n`;
  const files = filesIn(path);
  if (files[0] !== path) {
    const link = (file) => `- [${file}](${posix.relative(posix.dirname(path), file)})\n`;
    return head + files.map(link).join('');
  }
  const listing = join(SITE, 'dist/listings', path);
  mkdirSync(dirname(listing), { recursive: true });
  writeFileSync(listing, readPage(path));
  return `${head}<<< ${listing}{${extname(path).slice(1) || 'txt'}}\n`;
}

rmSync(join(SITE, 'dist'), { recursive: true, force: true });
// The loop adds whatever these pages link to.
const paths = new Set(['README.md', 'CONTRIBUTING.md', ...filesIn('docs/*.md')]);
for (const path of paths) {
  const page = pageOf(path);
  if (isImage(path)) {
    cpSync(join(ROOT, path), join(PAGES, page));
    continue;
  }
  const text = markdownOf(path).replace(LINK, (link) => {
    const target = posix.join(posix.dirname(path), link);
    paths.add(target);
    return `./${posix.relative(posix.dirname(page), pageOf(target))}`;
  });
  mkdirSync(dirname(join(PAGES, page)), { recursive: true });
  writeFileSync(join(PAGES, page), text);
}
await build(SITE);
// Mermaid comes bundled. Bundling it again would slow down the build.
const mermaid = join(SITE, 'node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js');
cpSync(mermaid, join(HTML, 'mermaid.min.js'));

run(process.execPath, 'proto/generate.js');
const typedoc = 'node_modules/typedoc/bin/typedoc';
run(process.execPath, typedoc, '--out', join(HTML, 'api'), '--titleLink', BASE);
