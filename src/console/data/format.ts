const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

/** For example `1.5 MiB`. */
export function size(bytes: number | string = 0): string {
  let unit = 0;
  let amount = Number(bytes);
  for (; amount >= 1000 && unit < UNITS.length - 1; unit++) amount /= 1024;
  const decimals = amount >= 100 ? 0 : 1;
  return `${Number(amount.toFixed(decimals))} ${UNITS[unit]}`;
}

/** For example `3 d 4 h`, `5 min`, `12 s`. */
export function duration(seconds: number): string {
  const days = Math.floor(seconds / 86_400);
  const hours = Math.floor(seconds / 3_600) % 24;
  const minutes = Math.floor(seconds / 60) % 60;
  if (days > 0) return hours > 0 ? `${days} d ${hours} h` : `${days} d`;
  if (hours > 0) return minutes > 0 ? `${hours} h ${minutes} min` : `${hours} h`;
  return minutes > 0 ? `${minutes} min` : `${Math.floor(seconds)} s`;
}

export function number(value: number): string {
  return value.toLocaleString('en');
}

/** For example `1 key`, `2 keys`. */
export function count(amount: number, noun: string): string {
  return `${number(amount)} ${noun}${amount === 1 ? '' : 's'}`;
}

/** Converts a decimal ID from the JSON API to hexadecimal, the form that the CLI and logs use. */
export function hexId(id: string): string {
  return BigInt.asUintN(64, BigInt(id)).toString(16);
}
