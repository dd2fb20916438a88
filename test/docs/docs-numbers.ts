/*
 * Compares the numbers in the documentation with the code. A page names the source of a number in a
 * comment directly behind it, which readers do not see:
 *
 *   128 MiB<!--MIN_FREE_BYTES-->          a constant in src
 *   10 s<!--shutdownGraceMs-->            the default of an option of the server
 *   30 s<!--net/peek:FIRST_BYTES_MS-->    a constant of one file, if several have this name
 *   64 MiB<!--STOP_PART*MIN_FREE_BYTES--> a formula
 *   3 s<!--not-in-code-->                 an example, or a fact about something else
 *
 * Sizes count in bytes, times in milliseconds, and 100 % is 1.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runInThisContext } from 'node:vm';
import { type OptionKey, options } from '../../src/config/options.js';

const UNITS: Readonly<Record<string, number>> = {
  byte: 1,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  ms: 1,
  s: 1000,
  second: 1000,
  minute: 60_000,
  hour: 3_600_000,
  day: 86_400_000,
  week: 604_800_000,
  '%': 0.01,
  million: 1_000_000,
};
const WORDS = 'one two three four five six seven eight nine ten'.split(' ');
const NUMBER = String.raw`\d+(?:,\d{3})*(?:\.\d+)?|${WORDS.join('|')}`;
const UNIT = Object.keys(UNITS).join('|');
const QUANTITY = new RegExp(
  String.raw`(about\s+)?\b(${NUMBER})(?:\s+(${UNIT})s?)?(?!\w)(?:<!--(\S+?)-->)?`,
  'g',
);
/** How far a number after "about" may be off. */
const ABOUT_PART = 0.05;

const src = fileURLToPath(new URL('../../src', import.meta.url));
const sources = readdirSync(src, { recursive: true, encoding: 'utf8' })
  .filter((name) => /\.tsx?$/.test(name) && !name.includes('generated'))
  .map((name) => ({
    name: `/${name.replaceAll(sep, '/')}`,
    text: readFileSync(join(src, name), 'utf8'),
  }));

/** @param file the end of a path in src, without the extension. Empty: all files */
function valueOfName(name: string, file: string): number {
  if (file === '' && name in options) {
    const value: unknown = options[name as OptionKey].read(undefined, name);
    return Number(Array.isArray(value) ? (value[0] as { port: number }).port : value);
  }
  const definition = new RegExp(String.raw`\b${name}(?: =|:) ([\d(A-Z][\w *+/().-]*?)(?:[,;]| })`);
  const values = sources
    .map(({ name: path, text }) => ({ path: path.replace(/\.tsx?$/, ''), text }))
    .filter(({ path, text }) => (file === '' || path.endsWith(`/${file}`)) && text.includes(name))
    .flatMap(({ path, text }) => {
      const formula = definition.exec(text)?.[1];
      return formula === undefined ? [] : [valueOf(formula, path.slice(1))];
    });
  if (new Set(values).size === 1) return values[0] as number;
  throw new Error(`${name} has ${values.length} definitions in ${file || 'src'}`);
}

function valueOf(formula: string, file: string): number {
  const numbers = formula.replace(/\b[a-z]\w*/gi, (name) => String(valueOfName(name, file)));
  return Number(runInThisContext(numbers));
}

/** Code blocks, code and the targets of links have no comments. */
function proseOf(page: string): string {
  return page.replace(/^ *```[^]*?^ *```$/gm, '').replace(/`[^`]*`|\]\([^)]*\)/g, '``');
}

/** The numbers of a page that differ from their source, and comments that follow no number. */
export function wrongNumbers(page: string): string[] {
  const wrong: string[] = [];
  const rest = proseOf(page).replace(QUANTITY, (...match: (string | undefined)[]) => {
    const [text = '', about, number = '', unit = '', source] = match;
    if (source === undefined || source === 'not-in-code') return '';
    const count = WORDS.indexOf(number) + 1 || Number(number.replaceAll(',', ''));
    const [formula = '', file = ''] = source.split(':').reverse();
    const value = valueOf(formula, file);
    const error = Math.abs((count * (UNITS[unit] ?? 1)) / value - 1);
    if (!(error <= (about ? ABOUT_PART : 1e-9))) wrong.push(`${text} is ${value}`);
    return '';
  });
  return [...wrong, ...(rest.match(/<!--\S+-->/g) ?? []).map((text) => `${text} has no number`)];
}

/** The numbers of a page that have a unit or a thousands separator, and name no source. */
export function numbersWithoutSource(page: string): string[] {
  return [...proseOf(page).matchAll(QUANTITY)]
    .filter(([, , number = '', unit, source]) => !source && (unit ?? number.includes(',')))
    .map(([text]) => text);
}
