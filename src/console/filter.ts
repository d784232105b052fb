/** The filter of a list of records: text to find, or a comparison with a JSON field, such as `customer.id != 7`. */
import type { Entry } from './record-text.ts';

export type Filter = (record: Entry) => boolean;

/** Each operator tests an order, which is negative if the field is less than the operand. */
const OPERATORS = {
  '=': (order) => order === 0,
  '!=': (order) => order !== 0,
  '<': (order) => order < 0,
  '<=': (order) => order <= 0,
  '>': (order) => order > 0,
  '>=': (order) => order >= 0,
} satisfies Record<string, (order: number) => boolean>;

interface Comparison {
  readonly path: string;
  readonly operator: keyof typeof OPERATORS;
  readonly operand: string;
}

const COMPARISON = /^([\p{L}\p{N}_$@-]+(?:\.[\p{L}\p{N}_$@-]+|\[\d+\])*)\s*(!==?|={1,3}|<>|[<>]=?)\s*([^\s=<>~].*)$/u;
const ALIASES: Readonly<Record<string, string>> = { '==': '=', '===': '=', '!==': '!=', '<>': '!=' };
const QUOTED = /^(?:"([^"]*)"|'([^']*)'|“([^”]*)”|‘([^’]*)’)$/;
const SECOND_COMPARISON = /(?:\s(?:and|or)\s|&&|\|\|)\s*[^\s=<>!]+\s*(?:!=|[=<>])/i;
const NUMBER = /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i;
const STRICT = new TextDecoder('utf-8', { fatal: true });
const LENIENT = new TextDecoder();

/**
 * Returns undefined for blank input. A record that lacks the field of a comparison is searched for the input as text,
 * so that `user=ann` also finds a log line or a URL.
 * @throws Error if the input combines several comparisons
 */
export function filterOf(input: string): Filter | undefined {
  const text = input.trim();
  if (text === '') return undefined;
  const contains = containing(text);
  const comparison = comparisonIn(text);
  if (comparison === undefined) return contains;
  const names = comparison.path.split(/[.[\]]+/).filter((name) => name !== '');
  return (record) => {
    const field = fieldOf(record.value, names);
    return field === undefined ? contains(record) : satisfies(field, comparison);
  };
}

/** Says how a valid filter is interpreted, so that a mistyped comparison is not silently taken for text. */
export function describeFilter(input: string): string {
  const comparison = comparisonIn(input.trim());
  if (comparison === undefined) return `the text “${input.trim()}”`;
  const { path, operator, operand } = comparison;
  return `the JSON field ${path} ${operator} ${NUMBER.test(operand) ? operand : `“${operand}”`}`;
}

function comparisonIn(text: string): Comparison | undefined {
  const [, path, sign, rest] = COMPARISON.exec(text) ?? [];
  if (path === undefined || sign === undefined || rest === undefined) return undefined;
  const quoted = QUOTED.exec(rest)?.slice(1).join('');
  if (quoted === undefined && SECOND_COMPARISON.test(rest)) {
    throw new Error('A filter takes one comparison. If the rest is part of the value, put the value in quotes.');
  }
  return { path, operator: (ALIASES[sign] ?? sign) as Comparison['operator'], operand: quoted ?? rest };
}

function satisfies(field: Field, { operator, operand }: Comparison): boolean {
  const text = String(field);
  const isEquality = operator === '=' || operator === '!=';
  const [a, b] = [numberIn(text), numberIn(operand)];
  // Strings are equal only if they are spelled alike: "007" is not "7".
  const isNumeric = a !== undefined && b !== undefined && !(isEquality && typeof field === 'string');
  if (isNumeric) return OPERATORS[operator](orderOf(a, b));
  // A number has no order relative to text, and null and booleans have none at all.
  if (!isEquality && (typeof field !== 'string' || b !== undefined)) return false;
  return OPERATORS[operator](orderOf(text, operand));
}

function orderOf<T extends string | number | bigint>(a: T, b: T): number {
  return Number(a > b) - Number(a < b);
}

function numberIn(text: string): number | bigint | undefined {
  if (/^-?\d+$/.test(text)) return BigInt(text);
  return NUMBER.test(text) ? Number(text) : undefined;
}

/** Finds text in any case, also between invalid UTF-8 and where JSON has escaped it. */
function containing(text: string): Filter {
  const wanted = text.toLowerCase();
  const isIn = (found: string): boolean => found.toLowerCase().includes(wanted);
  const has = (bytes: Uint8Array): boolean => {
    const found = LENIENT.decode(bytes);
    return isIn(found) || (found.includes('\\') && isIn(unescaped(found)));
  };
  return ({ key, value, headers }) =>
    has(value) || (key !== undefined && has(key)) || headers.some((header) => isIn(header.key) || has(header.value));
}

function unescaped(json: string): string {
  return json.replace(/\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g, (sequence) => JSON.parse(`"${sequence}"`) as string);
}

/** The value of a JSON field. Objects and arrays are serialized. */
type Field = string | number | boolean | null;

/** Returns undefined if the value is not JSON or has no such field. */
function fieldOf(bytes: Uint8Array, names: readonly string[]): Field | undefined {
  try {
    // The decoder removes a byte order mark, which programs on Windows often write.
    let found = parsed(STRICT.decode(bytes));
    for (const name of names) {
      if (typeof found !== 'object' || found === null || !Object.hasOwn(found, name)) return undefined;
      found = (found as Record<string, unknown>)[name];
    }
    return typeof found === 'object' && found !== null ? JSON.stringify(found) : (found as Field);
  } catch {
    // The value is not JSON, or is nested so deeply that it overflows the stack.
    return undefined;
  }
}

const STRING_OR_NUMBER = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;
const LONG = /^-?\d{16,}$/;

/** Parses JSON. Integers that a double may not represent exactly become strings. */
function parsed(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (LONG.test(token) ? `"${token}"` : token)));
}
