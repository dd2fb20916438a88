/* Formats counts, times and characters for messages. */

/** Returns a text such as `1 key` or `2 keys`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** Formats a time in UTC, without milliseconds. */
export function formatTime(unixMs: number): string {
  return new Date(unixMs).toISOString().replace(/\.\d+/, '');
}

export function ago(seconds: number): string {
  const units = { d: 86_400, h: 3_600, min: 60 };
  const [unit, size] = Object.entries(units).find(
    ([, unitSeconds]) => seconds >= 2 * unitSeconds,
  ) ?? ['s', 1];
  return `${Math.floor(seconds / size)} ${unit} ago`;
}

/** Names the first character of a text, as in `U+00A0`. */
export function codeOf(text: string): string {
  const code = `U+${text.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')}`;
  return /^[!-~]/.test(text) ? `"${text[0]}" (${code})` : code;
}
