/** What JSON.parse() does not report about a text: where its syntax error is, and its exact integers. */
import { LogError, parseExact } from '../protocol/index.ts';

export { parseExact, stringifyExact } from '../protocol/index.ts';

const SPACE = /[ \t\r\n]+/y;
const SCALAR = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** Unescaped characters, or one escape sequence. A pattern for a whole string could overflow the stack. */
const STRING_PART = /[ !#-[\]-\uffff]+|\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;

/**
 * Parses JSON that a person has typed, and that must arrive unchanged.
 * @throws SyntaxError, or LogError INVALID for a number that parsing would change, such as 1e999.
 */
export function parseLossless(text: string): unknown {
  const digitsOf = (number: string): string => number.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');
  JSON.parse(text, (_: string, value: unknown, { source = '' }: { readonly source?: string } = {}) => {
    // parseExact() keeps the digits of integers.
    if (typeof value !== 'number' || /^-?\d+$/.test(source) || digitsOf(source) === digitsOf(String(value))) return;
    throw new LogError(
      'INVALID',
      `The number ${source} would arrive as ${JSON.stringify(value)}. Send it as a string.`,
    );
  });
  return parseExact(text);
}

/** Locates the error in invalid JSON. The parser's own messages often lack a position, and quote the input. */
export function describeSyntaxError(text: string): string {
  const index = syntaxErrorIndex(text);
  let [line, lineStart] = [1, 0];
  for (let at = 0; at < index; at += 1) if (text[at] === '\n') [line, lineStart] = [line + 1, at + 1];
  const position = `${text.includes('\n') ? `line ${line}, ` : ''}column ${index - lineStart + 1}`;
  return `unexpected ${index === text.length ? 'end' : 'character'} at ${position}`;
}

function syntaxErrorIndex(text: string): number {
  let at = 0;
  const skip = (pattern: RegExp): boolean => {
    pattern.lastIndex = at;
    if (!pattern.test(text)) return false;
    at = pattern.lastIndex;
    return true;
  };
  const take = (character: string): boolean => {
    if (text[at] !== character) return false;
    at += 1;
    return true;
  };
  const takeToken = (character: string): boolean => take(character) || (skip(SPACE) && take(character));
  const takeRestOfString = (): boolean => {
    while (!take('"')) if (!skip(STRING_PART)) return false;
    return true;
  };
  const closers: string[] = [];
  // Each iteration reads the start of a value, with its key.
  for (;;) {
    if (closers.at(-1) === '}' && !(takeToken('"') && takeRestOfString() && takeToken(':'))) return at;
    if (takeToken('{') || take('[')) {
      const closer = text[at - 1] === '{' ? '}' : ']';
      if (!takeToken(closer)) {
        closers.push(closer);
        continue;
      }
    } else if (!(take('"') ? takeRestOfString() : skip(SCALAR))) return at;
    while (closers.length > 0 && takeToken(closers.at(-1)!)) closers.pop();
    skip(SPACE);
    if (closers.length === 0 || !take(',')) return at;
  }
}
