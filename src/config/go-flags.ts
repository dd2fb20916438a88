import { ConfigError } from './errors.js';

const UNIT_MS: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
};

/**
 * Converts a duration in Go's notation (`100ms`, `1h30m`, `1.5s`) to milliseconds. Returns null if
 * it is invalid. `0` needs no unit.
 */
export function parseGoDuration(text: string): number | null {
  // The micro sign is escaped, because Node.js reads a bundle faster if it is all ASCII.
  if (/^[+-]?0$/.test(text)) return 0;
  if (!/^[+-]?((\d+\.?\d*|\.\d+)(ns|us|\u00b5s|ms|s|m|h))+$/.test(text)) return null;
  let totalMs = 0;
  for (const [, count, unit = ''] of text.matchAll(/([\d.]+)([a-z\u00b5]+)/g)) {
    totalMs += Number(count) * (UNIT_MS[unit] ?? NaN);
  }
  return text.startsWith('-') ? -totalMs : totalMs;
}

/**
 * Formats a duration in Go's notation with nanosecond precision, for example as `1.474133ms`. `ms`
 * must not be negative.
 */
export function formatGoDuration(ms: number): string {
  const nanoseconds = Math.round(ms * 1e6);
  if (nanoseconds === 0) return '0s';
  if (nanoseconds < 1e3) return `${nanoseconds}ns`;
  if (nanoseconds < 1e6) return `${nanoseconds / 1e3}µs`;
  if (nanoseconds < 1e9) return `${nanoseconds / 1e6}ms`;
  const minutes = Math.floor(nanoseconds / 6e10);
  const seconds = `${(nanoseconds % 6e10) / 1e9}s`;
  if (minutes === 0) return seconds;
  const hours = Math.floor(minutes / 60);
  return hours === 0 ? `${minutes}m${seconds}` : `${hours}h${minutes % 60}m${seconds}`;
}

/**
 * Matches a hexadecimal, binary, octal or decimal integer. Underscores are permitted between
 * digits, as in `1_000`.
 */
const INTEGER = /^[+-]?(0x(_?[\da-f])+|0b(_?[01])+|0o(_?[0-7])+|(0_?)*[0-7]|[1-9](_?\d)*)$/i;

/**
 * Parses an integer as Go's flag package does: `16`, `0x10`, `0b1`, `0o17`, `1_000`, optionally
 * with a sign. `017` is invalid, because it means 15 to Go and 17 to most people. Returns null if
 * the text is invalid, or the number is not a safe integer.
 */
export function parseGoInteger(text: string): number | null {
  if (!INTEGER.test(text)) return null;
  const value = Number(text.replaceAll(/[+_-]/g, ''));
  if (!Number.isSafeInteger(value)) return null;
  return text.startsWith('-') && value !== 0 ? -value : value;
}

/**
 * Splits a list at its commas. Ignores empty entries, as etcd does, because templates often leave a
 * trailing comma.
 *
 * @throws ConfigError if no entry remains
 */
export function splitList(text: string, option: string): string[] {
  const entries = nonEmptyParts(text);
  if (entries.length > 0) return entries;
  throw new ConfigError(
    `${option}: "${text}" has only empty entries; add a value, or remove the option`,
  );
}

/** Splits a text at its commas, trims the parts, and drops the empty ones. */
export function nonEmptyParts(text: string): string[] {
  return text
    .split(',')
    .map((part) => part.trim())
    .filter(Boolean);
}
