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
  if (/^[+-]?0$/.test(text)) return 0;
  const whole = /^([+-]?)((?:(?:\d+\.?\d*|\.\d+)(?:ns|us|µs|ms|s|m|h))+)$/.exec(text);
  if (whole === null) return null;
  let totalMs = 0;
  for (const part of (whole[2] ?? '').matchAll(/(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h)/g)) {
    totalMs += Number(part[1]) * (UNIT_MS[part[2] ?? ''] ?? NaN);
  }
  return whole[1] === '-' ? -totalMs : totalMs;
}

/** Formats 0 or more milliseconds in Go's notation, exact to the nanosecond: `1.474133ms`. */
export function formatGoDuration(ms: number): string {
  const nanoseconds = Math.round(ms * 1e6);
  if (nanoseconds === 0) return '0s';
  if (nanoseconds < 1e3) return `${nanoseconds}ns`;
  if (nanoseconds < 1e6) return `${decimal(nanoseconds, 3)}µs`;
  if (nanoseconds < 1e9) return `${decimal(nanoseconds, 6)}ms`;
  const minutes = Math.floor(nanoseconds / 6e10);
  const seconds = `${decimal(nanoseconds % 6e10, 9)}s`;
  if (minutes === 0) return seconds;
  const hours = Math.floor(minutes / 60);
  return hours === 0 ? `${minutes}m${seconds}` : `${hours}h${minutes % 60}m${seconds}`;
}

/** `count` divided by 10^places, exactly, without trailing zeros. */
function decimal(count: number, places: number): string {
  const digits = String(count).padStart(places + 1, '0');
  return `${digits.slice(0, -places)}.${digits.slice(-places)}`.replace(/\.?0+$/, '');
}

/** Underscores are permitted between digits: `1_000`. */
const FORMS: readonly (readonly [form: RegExp, prefix: string])[] = [
  [/^0x(_?[0-9a-f])+$/i, '0x'],
  [/^0b(_?[01])+$/i, '0b'],
  [/^0o(_?[0-7])+$/i, '0o'],
  [/^0(_?[0-7])+$/, '0o'],
  [/^(0|[1-9](_?\d)*)$/, ''],
];

/**
 * Parses an integer as Go's flag package does: `16`, `0x10`, `0b1`, `0o17`, `017`, `1_000`,
 * optionally with a sign. `08` is invalid. Returns null if the text is invalid, or the number
 * exceeds 2^53.
 */
export function parseGoInteger(text: string): number | null {
  const [, sign = '', digits = ''] = /^([+-]?)(.*)$/s.exec(text) ?? [];
  for (const [form, prefix] of FORMS) {
    if (!form.test(digits)) continue;
    const bare = digits.replaceAll('_', '').replace(/^0[xbo]/i, '');
    const value = Number(BigInt(prefix + bare));
    if (!Number.isSafeInteger(value)) return null;
    return sign === '-' && value !== 0 ? -value : value;
  }
  return null;
}

/**
 * Splits a list at its commas. Ignores empty entries, as etcd does, because templates often leave a
 * trailing comma.
 *
 * @throws ConfigError if no entry remains
 */
export function splitList(text: string, option: string): string[] {
  const entries = text.split(',').map((entry) => entry.trim());
  if (entries.some((entry) => entry !== '')) return entries.filter((entry) => entry !== '');
  throw new ConfigError(
    `${option}: "${text}" has only empty entries; add one, or remove the option`,
  );
}
