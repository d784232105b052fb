/**
 * JSON in which every integer keeps its digits. An integer whose digits a number would change is read as a bigint, and
 * a bigint is written as its digits. Any other value takes the platform's parser and serializer alone. Their hooks for
 * the source text of numbers need Node.js 22.
 */

/** Converting a longer integer takes too long, so it overflows like 1e999. Python has the same limit. */
export const INTEGER_DIGITS_MAX = 4300;
/** The parser accepts values that are nested more deeply than a recursive function can follow. */
const DEPTH_MAX = 100;

/** An escape sequence, a quote, or a long number. A pattern for a whole string could overflow the stack. */
const TOKEN = /\\.|"|-?\d[\d.eE+-]{15,}/g;
const INTEGER = new RegExp(`^-?\\d{1,${INTEGER_DIGITS_MAX}}$`);
/** An empty string that is not a key. */
const EMPTY_STRING = /(?<!\\)""(?!:)/g;

type Replacer = (name: string, value: unknown) => unknown;

/** Like JSON.parse(). @throws SyntaxError */
export function parseExact(text: string): unknown {
  return withExactIntegers(JSON.parse(text), text);
}

/** Replaces the integers that parsing has rounded with bigints, in place. @param value The parsed `text`. */
export function withExactIntegers(value: unknown, text: string): unknown {
  if (!mayBeRounded(value, 0)) return value;
  let isInString = false;
  const quoted = text.replace(TOKEN, (token) => {
    if (token === '"') isInString = !isInString;
    return !isInString && INTEGER.test(token) && String(Number(token)) !== token ? `"${token}"` : token;
  });
  return quoted.length === text.length ? value : merged(value, JSON.parse(quoted));
}

/** Like JSON.stringify(). @throws TypeError for a circular reference. */
export function stringifyExact(value: unknown, replacer?: Replacer, indent?: number): string {
  try {
    return JSON.stringify(value, replacer, indent);
  } catch {
    // If the cause was not a bigint, this throws the error again.
    return stringifyBigints(value, replacer, indent);
  }
}

/** Writes an empty string for each bigint, and then replaces the empty strings in the order in which they were met. */
function stringifyBigints(value: unknown, replacer: Replacer | undefined, indent: number | undefined): string {
  const literals: string[] = [];
  const replace: Replacer = (name, given) => {
    const part = replacer === undefined ? given : replacer(name, given);
    if (typeof part !== 'bigint' && part !== '') return part;
    literals.push(part === '' ? '""' : String(part));
    return '';
  };
  let next = 0;
  return JSON.stringify(value, replace, indent).replace(EMPTY_STRING, () => literals[next++]!);
}

/** Searching the parsed value takes less time than searching its text. The compiler inlines this function. */
function mayBeRounded(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return typeof value === 'object' && value !== null && mayHaveRoundedPart(value, depth + 1);
}

function mayHaveRoundedPart(value: object, depth: number): boolean {
  if (depth > DEPTH_MAX) return true;
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length; at++) if (mayBeRounded(value[at], depth)) return true;
  } else {
    for (const name in value) if (mayBeRounded((value as Record<string, unknown>)[name], depth)) return true;
  }
  return false;
}

/** @param quoted The same value, with a string in place of each rounded integer. It may have any depth. */
function merged(value: unknown, quoted: unknown): unknown {
  const root = { value };
  const pending: [Record<string, unknown>, Record<string, unknown>][] = [[root, { value: quoted }]];
  for (const [parts, quotedParts] of pending) {
    for (const [name, part] of Object.entries(parts)) {
      const other = quotedParts[name];
      if (typeof part === 'number' && typeof other === 'string') parts[name] = BigInt(other);
      else if (typeof part === 'object' && part !== null) pending.push([part as typeof parts, other as typeof parts]);
    }
  }
  return root.value;
}
