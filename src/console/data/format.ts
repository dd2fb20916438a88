const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

/** For example `1.5 MiB`. */
export function size(bytes: number): string {
  let unit = 0;
  let amount = bytes;
  for (; amount >= 1000 && unit < UNITS.length - 1; unit++) amount /= 1024;
  return (
    `${amount >= 100 || unit === 0 ? Math.round(amount) : amount.toFixed(1).replace('.0', '')} ` +
    `${UNITS[unit]}`
  );
}

/** For example `3 d 4 h`, `5 min`, `12 s`. */
export function duration(seconds: number): string {
  const parts: [number, string][] = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [Math.floor(seconds) % 60, 's'],
  ];
  const first = parts.findIndex(([amount]) => amount > 0);
  if (first < 0) return '0 s';
  // Minutes need no seconds beside them.
  const shown = parts.slice(first, first + (first >= 2 ? 1 : 2));
  return shown
    .filter(([amount]) => amount > 0)
    .map(([amount, unit]) => `${amount} ${unit}`)
    .join(' ');
}

export function number(value: number): string {
  return value.toLocaleString('en');
}
