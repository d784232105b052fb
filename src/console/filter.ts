/** The filter above a list of records: a part of the text, or a comparison such as `customer.id != 7`. */
import { type Entry, textIn } from './record-text.ts';

export type Filter = (record: Entry) => boolean;

const COMPARISON = /^\s*([\w$-]+(?:\.[\w$-]+)*)\s*(!=|=|<|>)\s*(.*?)\s*$/;

export function filterOf(text: string): Filter | undefined {
  if (text.trim() === '') return undefined;
  const [, path, sign, wanted] = COMPARISON.exec(text) ?? [];
  if (path === undefined || sign === undefined || wanted === undefined) return containing(text.trim());
  const names = path.split('.');
  const due = wanted.replace(/^"(.*)"$/, '$1');
  return ({ value }) => {
    const shown = memberOf(value, names);
    if (shown === undefined) return false;
    if (sign === '=') return shown === due;
    if (sign === '!=') return shown !== due;
    const [a, b] = [numberIn(shown), numberIn(due)];
    if (a === undefined || b === undefined) return sign === '<' ? shown < due : shown > due;
    return sign === '<' ? a < b : a > b;
  };
}

function numberIn(text: string): number | bigint | undefined {
  if (/^-?\d+$/.test(text)) return BigInt(text);
  return text.trim() === '' || Number.isNaN(Number(text)) ? undefined : Number(text);
}

function containing(text: string): Filter {
  const wanted = text.toLowerCase();
  const has = (bytes: Uint8Array): boolean => textIn(bytes)?.toLowerCase().includes(wanted) === true;
  return ({ key, value, headers }) =>
    has(value) || (key !== undefined && has(key)) || headers.some((header) => has(header.value));
}

/** As text. Undefined: the value is no JSON, or has no such member. */
function memberOf(bytes: Uint8Array, names: readonly string[]): string | undefined {
  // Programs on Windows often put a byte order mark in front.
  const text = textIn(bytes)?.replace(/^\ufeff/, '');
  if (text === undefined) return undefined;
  try {
    let found = parsed(text);
    for (const name of names) {
      if (typeof found !== 'object' || found === null || !Object.hasOwn(found, name)) return undefined;
      found = (found as Record<string, unknown>)[name];
    }
    return typeof found === 'object' ? JSON.stringify(found) : String(found);
  } catch {
    // Also thousands of lists within each other.
    return undefined;
  }
}

const TEXT_OR_NUMBER = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;
const LONG = /^-?\d{16,}$/;

/** Numbers of more digits than a browser computes with become texts. */
function parsed(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text.replace(TEXT_OR_NUMBER, (token) => (LONG.test(token) ? `"${token}"` : token)));
}
