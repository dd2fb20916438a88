import { diffLines } from 'diff';
import { useMemo } from 'preact/hooks';

interface DifferencesProps {
  readonly before: string;
  readonly after: string;
}

/** Two texts are not compared if their combined length exceeds this number of characters. */
const MAX_COMPARED = 200_000;
/**
 * The time limit for a comparison. A limit is needed because the running time is quadratic in the
 * number of lines that differ.
 */
const MAX_COMPARISON_MS = 500;

/** Shows a line-by-line diff of two texts. */
export function Differences({ before, after }: DifferencesProps) {
  const parts = useMemo(() => {
    if (before.length + after.length > MAX_COMPARED) return undefined;
    return diffLines(ended(before), ended(after), { timeout: MAX_COMPARISON_MS });
  }, [before, after]);
  if (parts === undefined) return <p class="muted">The values are too large to compare here.</p>;
  if (parts.every(({ added, removed }) => !added && !removed)) {
    return <p class="muted">No difference.</p>;
  }
  return (
    <pre class="differences" tabIndex={0}>
      {parts.map(({ value, added, removed }, position) => {
        if (added) return <ins key={position}>{marked(value, '+')}</ins>;
        if (removed) return <del key={position}>{marked(value, '-')}</del>;
        return <span key={position}>{marked(value, ' ')}</span>;
      })}
    </pre>
  );
}

function ended(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}

function marked(lines: string, mark: string): string {
  return lines.replace(/^(?!$)/gm, `${mark} `);
}
