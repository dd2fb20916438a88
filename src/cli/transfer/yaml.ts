/* Reads the YAML of an import. A scalar is stored as it was typed. */
import { type Alias, isAlias, isMap, isScalar, type Node, type Scalar, visit } from 'yaml';
import { parseYaml } from '../../lib/yaml.js';
import { ExitCode, Failure } from '../failure.js';
import type { EntryCollector } from './entries.js';

/** A few lines of nested aliases can stand for billions of keys. */
const MAX_ALIASED_KEYS = 100_000;
const QUOTE = 'put it in quotes if it is text';
const TAGS_WITHOUT_EFFECT = [undefined, 'tag:yaml.org,2002:str', 'tag:yaml.org,2002:map'];

/** @throws Failure */
export function collectYaml(yaml: string, name: string, entries: EntryCollector): void {
  // YAML counts a lone CR as a line break, but this parser does not.
  const { document, problem, lineOf, invisibleAt } = parseYaml(yaml.replace(/\r\n?/g, '\n'), name);
  if (problem) throw new Failure(ExitCode.invalidInput, problem);
  const refuse = ({ range }: Node, what: string): never =>
    entries.fail(what + invisibleAt(range?.[0]), lineOf(range?.[0]));

  // The parser's own `resolve` searches the whole document for each alias.
  const anchors = new Map<string, Node>();
  const targets = new Map<Alias, Node>();
  visit(document, {
    Alias(_place, alias) {
      const target = anchors.get(alias.source);
      targets.set(alias, target ?? refuse(alias, `an alias (*) has no anchor above it; ${QUOTE}`));
    },
    Value(_place, node) {
      if (node.anchor) anchors.set(node.anchor, node);
      if (!TAGS_WITHOUT_EFFECT.includes(node.tag)) refuse(node, `tags (!) are not read; ${QUOTE}`);
    },
  });

  const textOf = (scalar: Scalar): string => {
    const { source = '', type } = scalar;
    if (type !== 'PLAIN') return source;
    if (source === '') refuse(scalar, 'a key or value is missing; write "" for an empty one');
    if (source !== source.trim()) {
      refuse(scalar, `a key or value has unusual white space; ${QUOTE}`);
    }
    return source;
  };

  let aliasedKeys = 0;
  /** @param alias the outermost alias that has led to this node */
  const collect = (node: Node | null, alias?: Alias): void => {
    if (node === null) return entries.refuse('empty', 'write "" for an empty value');
    if (isAlias(node)) return collect(targets.get(node)!, alias ?? node);
    if (isScalar(node)) return entries.value(textOf(node));
    if (!isMap<Node, Node | null>(node)) return entries.refuseList();
    entries.beginMapping();
    for (const { key, value } of node.items) {
      if (!isScalar(key)) return refuse(key, `a key is a list, a mapping or an alias; ${QUOTE}`);
      if (key.type === 'PLAIN' && key.source === '<<') {
        refuse(key, 'merges (<<) are not read; write the keys, or use an alias as a whole value');
      }
      if (alias && ++aliasedKeys > MAX_ALIASED_KEYS) {
        refuse(alias, `the aliases stand for more than ${MAX_ALIASED_KEYS} keys; use fewer`);
      }
      entries.name(textOf(key), lineOf((alias ?? key).range?.[0]));
      collect(value, alias);
    }
    entries.endMapping();
  };
  collect(document.contents);
}
