/** Formats records as text. Values are never parsed and serialized again, so large numbers keep their digits. */
import { headerListOf, textIn, withContent } from '../base/record-json.ts';
import type { LogRecord } from '../client/browser.ts';
import { counted } from './format.ts';

export type Entry = LogRecord<Uint8Array>;
export type View = 'JSON' | 'Text' | 'Hex';

const PREVIEW_BYTES = 240;
const HEX_BYTES = 8;
const HEX_CHARS_PER_BYTE = 5;
const STRICT = { fatal: true, ignoreBOM: true } as const;
const LOOSE = new TextDecoder();

/** Like textIn(), for bytes whose last character may be cut, which a streaming decoder holds back. */
function textInStart(bytes: Uint8Array): string | undefined {
  try {
    return new TextDecoder('utf-8', STRICT).decode(bytes, { stream: true });
  } catch {
    return undefined;
  }
}

/** Tells text from binary numbers, which can be valid UTF-8 too. Terminal color codes count as text. */
function isReadable(bytes: Uint8Array): boolean {
  return !bytes.subarray(0, PREVIEW_BYTES).some((byte) => byte < 7);
}

/** Formats the start of a key or value for a table cell. An ellipsis marks a cut. */
export function preview(bytes: Uint8Array | undefined): string {
  if (bytes === undefined) return '–';
  const part = bytes.subarray(0, PREVIEW_BYTES);
  const text = part.length < bytes.length ? textInStart(part) : textIn(part);
  if (text !== undefined && isReadable(part)) return part.length < bytes.length ? `${text}…` : text;
  return `${counted(bytes.length, 'byte')}: ${hexOf(part.subarray(0, HEX_BYTES))}${bytes.length > HEX_BYTES ? ' …' : ''}`;
}

function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

export function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += HEX_BYTES) {
    const part = bytes.subarray(at, at + HEX_BYTES);
    const shown = Array.from(part, (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '.')).join('');
    lines.push(`${at.toString(16).padStart(8, '0')}  ${hexOf(part).padEnd(3 * HEX_BYTES)} ${shown}`);
  }
  return lines.join('\n');
}

/** Limits indentation, which would take gigabytes for thousands of nested arrays. */
const BLANKS_PER_CHAR = 10;
/** Matches a JSON string, a punctuation mark, or a literal. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Indents JSON with one line per field. Returns undefined if the text is not JSON.
 * @param charsMax Where the output may be truncated, because a browser is slow to lay out long text.
 */
export function indentedJson(text: string, charsMax: number = Number.POSITIVE_INFINITY): string | undefined {
  if (!isJson(text)) return undefined;
  let chars = 0;
  const parts: string[] = [];
  let depth = 0;
  let before = '';
  let blanks = 0;
  const newLine = (): void => {
    blanks += 2 * depth;
    parts.push('\n', '  '.repeat(depth));
  };
  for (const [token] of text.matchAll(TOKEN)) {
    if (chars >= charsMax || blanks >= BLANKS_PER_CHAR * charsMax) break;
    const left = charsMax - chars;
    chars += token.length;
    const isEnd = token === '}' || token === ']';
    if (isEnd) depth--;
    const isOpen = before === '{' || before === '[';
    if ((isEnd && !isOpen) || (!isEnd && isOpen) || before === ',') newLine();
    parts.push(token === ':' ? ': ' : token.slice(0, left));
    if (token === '{' || token === '[') depth++;
    before = token;
  }
  return parts.join('');
}

/** Formats a value in a view. @param charsMax The approximate length at which the output is truncated. */
export function shownAs(view: View, bytes: Uint8Array, charsMax?: number): string {
  if (view === 'JSON') {
    const text = LOOSE.decode(bytes);
    return indentedJson(text, charsMax) ?? text.slice(0, charsMax);
  }
  if (view === 'Hex') return hexDump(bytes.subarray(0, charsMax && charsMax / HEX_CHARS_PER_BYTE));
  return LOOSE.decode(bytes.subarray(0, charsMax));
}

/** Formats the start of a value, and says whether there is more. */
export function excerptOf(
  view: View,
  bytes: Uint8Array,
  charsMax: number,
): { readonly text: string; readonly isCut: boolean } {
  const text = shownAs(view, bytes, charsMax);
  // Each view has its own measure of length.
  return { text, isCut: text !== shownAs(view, bytes, 2 * charsMax) };
}

/** The view that fits a value best. */
export function bestView(bytes: Uint8Array): View {
  const text = textIn(bytes);
  if (text === undefined || !isReadable(bytes)) return 'Hex';
  return /^\s*[[{]/.test(text) && isJson(text) ? 'JSON' : 'Text';
}

/** Formats a record as `POST .../records` and `logdrive produce --json` accept it. */
export function ndjsonOf(record: Entry): string {
  const { topic, partition, offset, timestamp, key, headers, isNull } = record;
  return JSON.stringify({
    ...withContent({ topic, partition, offset, timestamp }, record, isNull),
    // These files have always omitted a missing key, and listed the headers.
    ...(key === undefined && { key }),
    headers: headers.length > 0 ? headerListOf(headers) : undefined,
  });
}
