import { isMap, isScalar, LineCounter, type Node, type Pair, parseDocument } from 'yaml';
import { readCredential } from './credentials.js';
import { ConfigError } from './errors.js';
import { type GatheredOptions, isBooleanFlag } from './flags.js';
import { didYouMean } from './names.js';
import type { Given } from './option.js';
import { currentName, findOption, optionFlags } from './options.js';

/** The sections of etcd's configuration file. They turn a key into the name of a flag. */
const SECTIONS: Readonly<Record<string, (key: string) => string>> = {
  'client-transport-security': (key) => key.replace(/^allowed-/, 'client-cert-allowed-'),
  'peer-transport-security': (key) => `peer-${key.replace(/^allowed-/, 'cert-allowed-')}`,
};

/**
 * Reads options from a YAML or JSON file, by flag name. Keys without a value are ignored.
 * This module and its parser are loaded only when there is a file.
 * @throws ConfigError with the file and line
 */
export function readConfigFile(path: string): GatheredOptions {
  const lines = new LineCounter();
  // With this schema, all values are text: 0123 keeps its digits.
  const document = parseDocument(readCredential(path, `config file ${path}`).toString(), {
    lineCounter: lines,
    prettyErrors: false,
    schema: 'failsafe',
  });
  const at = (offset = 0): string => `${path}:${lines.linePos(offset).line}`;
  const [problem] = document.errors;
  if (problem) {
    throw new ConfigError(`${at(problem.pos[0])}: invalid YAML or JSON: ${problem.message}`);
  }
  const given = new Map<string, Given>();
  const warnings: string[] = [];
  const set = (flag: string, value: unknown, place: string): void => {
    if (isBooleanFlag(flag) === undefined) {
      throw new ConfigError(`${place}: unknown key${didYouMean(flag, optionFlags)}`);
    }
    const text = asText(flag, value, place);
    if (text === '') return;
    // etcd reads a number as nanoseconds.
    const isNanoseconds = findOption(flag)?.kind.label === 'duration' && /^[1-9]\d*$/.test(text);
    if (isNanoseconds) {
      warnings.push(
        `${place} ${text} is read as nanoseconds, as etcd does; write a unit, such as 10s`,
      );
    }
    given.set(currentName(flag), { place, text: isNanoseconds ? `${text}ns` : text });
  };
  if (document.contents === null) return { given, warnings };
  if (!isMap(document.contents)) {
    throw new ConfigError(`${path}: expected a map with lines such as "name: n1"`);
  }
  for (const { key, value } of document.contents.items as Pair<Node, Node | null>[]) {
    const name = isScalar(key) ? String(key.value) : '';
    const place = `${at(key.range?.[0])}: ${name}`;
    const content: unknown = value?.toJS(document) ?? '';
    const flagOf = Object.hasOwn(SECTIONS, name) ? SECTIONS[name] : undefined;
    if (flagOf === undefined) {
      set(name, content, place);
    } else if (typeof content === 'object' && content !== null) {
      for (const [inner, one] of Object.entries(content)) {
        set(flagOf(inner), one, `${place}: ${inner}`);
      }
    } else if (content !== '') {
      throw new ConfigError(`${place}: expected a map with lines such as "cert-file: /path"`);
    }
  }
  return { given, warnings };
}

/** Converts a value to the text of a flag. An empty text: it is not set. */
function asText(flag: string, value: unknown, place: string): string {
  if (typeof value === 'string') return value === 'null' ? '' : value;
  if (Array.isArray(value)) return value.join();
  const entries = Object.entries(value as Record<string, string | string[]>);
  if (flag === 'initial-cluster') {
    return entries.flatMap(([name, urls]) => [urls].flat().map((url) => `${name}=${url}`)).join();
  }
  // etcd's sample file has sections for features that raftkv does not have, in which nothing is
  // enabled.
  if (findOption(flag) === undefined) {
    return entries.flatMap(([, inner]) => (inner === 'false' ? [] : inner)).join('');
  }
  throw new ConfigError(`${place}: expected a single value, found a map`);
}
