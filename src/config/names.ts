import leven from 'leven';

const LAST_WORD = /^[a-z]*-(file|dir|urls)$/;

/**
 * Returns a suggestion such as `; did you mean --name?` for the known name that is most similar to
 * `given`, or the empty string if no name is similar enough.
 */
export function didYouMean(given: string, known: Iterable<string>, prefix = ''): string {
  // Up to a third of the letters may differ. A lower limit would miss typos, and a higher limit
  // would give wrong suggestions.
  let best = Math.max(2, Math.floor(given.length / 3)) + 1;
  let advice = '';
  for (const name of known) {
    // If `given` is short, suggest only names that start with the same letter, because two edits
    // can turn a short word into an unrelated one, such as `port` into `cors`.
    if (given.length <= 4 && given[0] !== name[0]) continue;
    // `--config` and `--conf` are close to `--config-file`, although many letters are missing.
    const isShortened =
      given.length > 2 && name.startsWith(given) && LAST_WORD.test(name.slice(given.length));
    const distance = isShortened ? 1 : leven(given, name);
    if (distance < best) {
      best = distance;
      advice = `; did you mean ${prefix}${name}?`;
    }
  }
  return advice;
}
