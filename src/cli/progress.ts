import { humanBytes } from './print.js';

const REDRAW_MS = 200;
/** Moves the cursor to the beginning of the line, and erases the line. */
const ERASE = '\r\x1b[K';

/** Nested work does not get its own progress line. */
let isShown = false;

/** Reports how many bytes are done, and how many there are in total if that is known. */
export type Report = (doneBytes: number, totalBytes?: number) => void;

/**
 * Runs `work`. If stderr is a terminal, it shows one line meanwhile, such as
 * `Saving: 12 MB of 48 MB (25%), 3 s`, and erases it at the end. `work` must not print anything.
 */
export async function withProgress<T>(
  activity: string,
  work: (report: Report) => Promise<T>,
): Promise<T> {
  const { stderr } = process;
  if (!stderr.isTTY || isShown) return work(() => undefined);
  isShown = true;
  const beganMs = performance.now();
  let amount = '';
  const draw = (): void => {
    const line = `${activity}: ${amount}${Math.floor((performance.now() - beganMs) / 1000)} s`;
    // A line that wraps cannot be erased.
    stderr.write(ERASE + line.slice(0, (stderr.columns || 80) - 1));
  };
  draw();
  const timer = setInterval(draw, REDRAW_MS);
  try {
    return await work((doneBytes, totalBytes) => {
      const isFirst = amount === '';
      amount = `${amountOf(doneBytes, totalBytes)}, `;
      if (isFirst) draw();
    });
  } finally {
    isShown = false;
    clearInterval(timer);
    stderr.write(ERASE);
  }
}

function amountOf(doneBytes: number, totalBytes = 0): string {
  if (totalBytes === 0) return humanBytes(doneBytes);
  const percent = Math.min(100, Math.floor((100 * doneBytes) / totalBytes));
  return `${humanBytes(doneBytes)} of ${humanBytes(totalBytes)} (${percent}%)`;
}
