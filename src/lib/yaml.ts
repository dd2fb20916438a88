import { type ErrorCode, LineCounter, parseDocument } from 'yaml';
import { codeOf } from './text.js';

/** White space that YAML does not treat as such, and other characters that editors do not show. */
const INVISIBLE = /(?!\r?$| )[\s\p{C}]/u;
/**
 * The end of a parser's message: advice for programmers, or text of the file that may be secret.
 */
const APPENDIX = /(?<=\w)(: |; please).*/s;
/** The causes for which the parser's message has text of the file in another place. */
const CAUSES: Partial<Record<ErrorCode, string>> = {
  BAD_DQ_ESCAPE: 'Invalid escape sequence',
  TAG_RESOLVE_FAILED: 'A value that begins with ! needs quotation marks',
};

/**
 * Parses YAML or JSON. All scalars are strings, so a value such as 0123 stays as written. The
 * caller must look for repeated keys, because the parser's check takes quadratic time.
 *
 * @param name the name of the file, for messages
 */
export function parseYaml(text: string, name: string) {
  const lines = new LineCounter();
  const document = parseDocument(text, {
    lineCounter: lines,
    prettyErrors: false,
    schema: 'failsafe',
    uniqueKeys: false,
  });
  const lineOf = (offset = 0): number => lines.linePos(offset).line;
  /** Returns the file and the line of an offset in the text. */
  const placeOf = (offset = 0): string => `${name}:${lineOf(offset)}`;
  /** Returns the end of a message that names an invisible character in that line, if it has one. */
  const invisibleAt = (offset = 0): string => {
    const [line = ''] = text.slice(offset - lines.linePos(offset).col + 1).split('\n', 1);
    const found = INVISIBLE.exec(line);
    return found ? `; column ${found.index + 1} has the character ${codeOf(found[0])}` : '';
  };
  const [problem] = document.errors.map(({ code, message, pos: [offset] }) => {
    const end = offset < text.length ? `; stopped at ${codeOf(text.slice(offset))}` : '';
    const cause = CAUSES[code] ?? message.replace(APPENDIX, '');
    return `${placeOf(offset)}: invalid YAML or JSON: ${cause}${invisibleAt(offset) || end}`;
  });
  return { document, problem, lineOf, placeOf, invisibleAt };
}
