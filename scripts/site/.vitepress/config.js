import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { slug } from 'github-slugger';
import { BASE, HTML, PAGES, ROOT } from '../paths.js';

const { version, description } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
const repository = process.env.REPOSITORY_URL;

function item(page) {
  const [, title] = /^# (.+)$/m.exec(readFileSync(join(PAGES, page), 'utf8'));
  return { text: title.replaceAll('`', ''), link: `/${page}` };
}

function section(text, folder, ...others) {
  const pages = readdirSync(join(PAGES, folder))
    .filter((name) => name.endsWith('.md'))
    .map((name) => `${folder}/${name}`);
  const items = [...pages, ...others].map(item);
  items.sort((a, b) => a.text.localeCompare(b.text, 'en', { numeric: true }));
  return { text, collapsed: true, items };
}

/** Makes pages that are written for GitHub look the same here. */
function renderLikeGitHub({ renderer: { rules }, utils }) {
  const { fence } = rules;
  rules.fence = (tokens, index, ...rest) => {
    const { info, content } = tokens[index];
    if (info.trim() !== 'mermaid') return fence(tokens, index, ...rest);
    return `<MermaidDiagram source="${encodeURIComponent(content)}" />`;
  };
  // Without v-pre, Vue would evaluate {{ }}.
  rules.code_inline = (tokens, index) =>
    `<code v-pre>${utils.escapeHtml(tokens[index].content)}</code>`;
}

const notCopied = (...children) => ({
  type: 'element',
  tagName: 'span',
  properties: { class: 'vp-copy-ignore' },
  children,
});

/** Makes the copy button of a console session skip the prompts and the output. */
const copyOnlyCommands = {
  code({ children }) {
    if (this.options.lang !== 'console') return;
    let isContinued = false;
    let endOfInput;
    for (const [index, text] of this.source.split('\n').entries()) {
      // Lines alternate with line breaks.
      const position = 2 * index;
      const line = children[position];
      if (endOfInput !== undefined) {
        if (text === endOfInput) endOfInput = undefined;
      } else if (isContinued || text.startsWith('$ ')) {
        if (!isContinued) separatePrompt(line);
        isContinued = /(\\|\||&&)$/.test(text);
        endOfInput = /(?<!<)<< ?'?(\w+)/.exec(text)?.[1];
      } else {
        children[position] = notCopied(line);
        if (position > 0) children[position - 1] = notCopied(children[position - 1]);
      }
    }
  },
};

function separatePrompt(line) {
  const [text] = line.children[0].children;
  text.value = text.value.slice('$ '.length);
  line.children.unshift(notCopied({ type: 'text', value: '$ ' }));
}

/** Ranks a guide first if its file is named after the search term. This runs in the browser. */
const boostDocument = (id, term) => (id.includes(`/how-to/${term}`) ? 5 : 1);

export default {
  title: 'raftkv',
  description,
  base: BASE,
  srcDir: PAGES,
  outDir: HTML,
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: (heading) => slug(heading) },
    attrs: { disable: true },
    codeTransformers: [copyOnlyCommands],
    config: renderLikeGitHub,
  },
  themeConfig: {
    search: { provider: 'local', options: { miniSearch: { searchOptions: { boostDocument } } } },
    outline: [2, 3],
    socialLinks: repository ? [{ icon: 'github', link: repository }] : [],
    nav: [
      { text: 'Documentation', link: '/docs/' },
      { text: 'API reference', link: '/api/', target: '_self' },
      { text: version, link: '/CHANGELOG' },
    ],
    sidebar: [
      { items: ['index.md', 'docs/tutorial.md', 'docs/index.md', 'docs/limitations.md'].map(item) },
      section('How-to guides', 'docs/how-to'),
      section('Reference', 'docs/reference', 'config/index.md'),
      section('Explanation', 'docs/explanation'),
      { items: ['CHANGELOG.md', 'SECURITY.md', 'CONTRIBUTING.md'].map(item) },
    ],
  },
};
