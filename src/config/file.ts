import { isAlias, isMap, type Node, type Pair } from 'yaml';
import { decodeText } from '../lib/decode-text.js';
import { parseYaml } from '../lib/yaml.js';
import { readCredential } from './credentials.js';
import { ConfigError } from './errors.js';
import { type GatheredOptions, isBooleanFlag } from './flags.js';
import { didYouMean } from './names.js';
import type { Given } from './option.js';
import { currentName, findOption, optionFlags } from './options.js';

/**
 * The sections of etcd's configuration file. Each has a function that converts a key in that
 * section to the name of a flag.
 */
const SECTIONS: Readonly<Record<string, (key: string) => string>> = {
  'client-transport-security': (key) => key.replace(/^allowed-/, 'client-cert-allowed-'),
  'peer-transport-security': (key) =>
    `peer-${key.replace(/^peer-/, '').replace(/^allowed-/, 'cert-allowed-')}`,
};

const NANOSECONDS_PER_MS = 1e6;

/** One key of the file, either at the top level or inside a section. */
interface Entry {
  readonly flag: string;
  readonly value: unknown;
  /** The file, the line and the key. */
  readonly place: string;
}

/**
 * Reads a YAML or JSON file, and returns its options keyed by flag name. Keys without a value are
 * ignored. This module and its parser are loaded only when there is a file.
 * @throws ConfigError with the file and line
 */
export function readConfigFile(path: string): GatheredOptions {
  const given = new Map<string, Given>();
  const warnings: string[] = [];
  for (const { flag, value, place } of readEntries(path)) {
    const text = asText(flag, value, place);
    if (text === '') continue;
    // etcd interprets a duration without a unit as nanoseconds.
    const isNanoseconds = findOption(flag)?.kind.label === 'duration' && /^[1-9]\d*$/.test(text);
    if (isNanoseconds) {
      // A number that is no whole number of milliseconds was meant in another unit.
      if (Number(text) % NANOSECONDS_PER_MS !== 0) {
        throw new ConfigError(
          `${place} ${text} has no unit; add one, such as ${text}s or ${text}ms`,
        );
      }
      warnings.push(`${place} ${text} is read as nanoseconds, as in etcd; add a unit, such as 10s`);
    }
    const earlier = given.get(currentName(flag));
    if (earlier) throw new ConfigError(`${place} repeats ${earlier.place}; remove one of them`);
    given.set(currentName(flag), { place, text: isNanoseconds ? `${text}ns` : text });
  }
  // A file that a full disk or a failed template has left empty would start a new, open cluster.
  if (given.size === 0) {
    throw new ConfigError(`config file ${path} sets no option; fill it in, or do not name a file`);
  }
  return { given, warnings };
}

/** Reads all keys of the file. As in etcd, keys are case-insensitive. @throws ConfigError */
function readEntries(path: string): Entry[] {
  const text = decodeText(readCredential(path, `config file ${path}`));
  const { document, problem, placeOf, invisibleAt } = parseYaml(text, path);
  if (problem) throw new ConfigError(problem);
  if (document.contents === null) return [];
  if (!isMap(document.contents)) {
    const [start] = document.contents.range;
    throw new ConfigError(
      `${placeOf(start)}: expected a map with lines such as "name: n1"${invisibleAt(start)}`,
    );
  }
  const toEntry = ({ key, value: node }: Pair<Node, Node | null>, section = ''): Entry => {
    const name = String(key.toJS(document));
    const flag = SECTIONS[section]?.(name.toLowerCase()) ?? name.toLowerCase();
    const value: unknown = node?.toJS(document) ?? '';
    const place = `${placeOf(key.range?.[0])}: ${section && `${section}: `}${name}`;
    if (value === '' || isBooleanFlag(flag) !== undefined || Object.hasOwn(SECTIONS, flag)) {
      return { flag, value, place };
    }
    const advice = invisibleAt(key.range?.[0]) || didYouMean(flag, optionFlags);
    throw new ConfigError(`${place}: unknown key${advice || '; config/README.md lists the keys'}`);
  };
  return (document.contents.items as Pair<Node, Node | null>[]).flatMap((pair) => {
    const entry = toEntry(pair);
    if (!Object.hasOwn(SECTIONS, entry.flag)) return [entry];
    const section = isAlias(pair.value) ? pair.value.resolve(document) : pair.value;
    if (isMap<Node, Node | null>(section)) {
      return section.items.map((inner) => toEntry(inner, entry.flag));
    }
    if (typeof entry.value === 'string' && scalarText(entry.flag, entry.value) === '') return [];
    throw new ConfigError(`${entry.place}: expected a map with lines such as "cert-file: /path"`);
  });
}

/**
 * Converts a value from YAML 1.1 syntax to command-line syntax. etcd reads its configuration file
 * as YAML 1.1, where `yes` means true, for example.
 */
function scalarText(flag: string, text: string): string {
  if (/^(~|null|Null|NULL)$/.test(text)) return '';
  if (isBooleanFlag(flag) === true) {
    return text.replace(/^(y|yes|on)$/i, 'true').replace(/^(n|no|off)$/i, 'false');
  }
  // Helm writes large numbers with an exponent.
  const isNumeric = ['number', 'size', 'duration'].includes(findOption(flag)?.kind.label ?? '');
  return isNumeric && /^[\d.]+e\+?\d+$/i.test(text) ? String(Number(text)) : text;
}

/** Converts a value to the text of a flag. An empty string means that the option is not set. */
function asText(flag: string, value: unknown, place: string): string {
  if (typeof value === 'string') return scalarText(flag, value);
  if (Array.isArray(value)) return value.join();
  const entries = Object.entries(value as Record<string, string | string[]>);
  if (flag === 'initial-cluster') {
    return entries.flatMap(([name, urls]) => [urls].flat().map((url) => `${name}=${url}`)).join();
  }
  // etcd's sample file uses maps to configure features that raftkv lacks, so accept a map for any
  // key that is not a raftkv option. If nothing in the map is enabled, the result is the empty
  // string, which means "not set".
  if (findOption(flag) === undefined) {
    return entries.flatMap(([, inner]) => (inner === 'false' ? [] : inner)).join('');
  }
  throw new ConfigError(`${place}: expected a single value, found a map`);
}
