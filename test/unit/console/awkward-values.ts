const aliases = (level: number) =>
  `a${level + 1}: &a${level + 1} [*a${level}, *a${level}, *a${level}]\n`;

/** Values on which a parser throws, or needs very much time or memory. */
export const AWKWARD_VALUES: Readonly<Record<string, string>> = {
  'unknown-alias': 'files: *.txt\n',
  'nested-aliases': `a0: &a0 [x]\n${Array.from({ length: 30 }, (_, level) => aliases(level)).join('')}`,
  'merged-number': '%YAML 1.1\n---\n<<: 1\n',
  'deep-yaml': `a: 1\nb:\n${'- '.repeat(20_000)}x\n`,
  'deep-yaml-keys': `a: 1\n${'? '.repeat(60)}x\n`,
  'deep-json': '['.repeat(50_000) + ']'.repeat(50_000),
  'many-lines': 'x\n'.repeat(20_000),
};
