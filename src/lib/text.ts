/* Formats counts and times for messages. */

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
