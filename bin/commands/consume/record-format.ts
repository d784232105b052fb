/**
 * Output formats of `consume`: the value and \n (raw), one JSON line, or a format string like that of kcat, which is
 * compiled to a list of writers. Raw and format strings write keys and values as bytes, without decoding them.
 *
 *   %o offset   %t topic   %p partition   %T timestamp (ms)   %k key   %s value
 *   %K key bytes (-1: no key)   %S value bytes   %h headers as k=v,k=v   %% a percent sign   \n \t \r \0 \\ \xHH
 */

import { withContent } from '../../../src/base/record-json.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { LogRecord, TopicInfo } from '../../../src/client/index.ts';
import { markerIn } from '../../../src/protocol/index.ts';
import type { Flags, Invocation } from '../../cli/command.ts';
import type { Terminal } from '../../cli/terminal.ts';
import { unescapeBytes } from '../../cli/values.ts';

export type ConsumedRecord = LogRecord<Uint8Array>;

/** Passes the bytes of one record to `write`, which may keep them. */
export type RecordFormat = (record: ConsumedRecord, write: (bytes: Uint8Array) => void) => void;

export const FORMAT_FLAGS: Flags = {
  format: {
    kind: 'text',
    short: 'f',
    description: 'raw (value and line feed), or text with %o %k %s %t %p %T %h %S %K %% \\n \\t.',
    placeholder: 'FORMAT',
    defaultText: 'raw',
  },
  json: { kind: 'switch', description: 'Print one JSON document per line; same as --output json or ndjson.' },
  nulls: { kind: 'switch', description: 'With --json: add isNull to every empty value, and to null headers.' },
  raw: {
    kind: 'switch',
    description: 'Write records unescaped even to a terminal, which will interpret their control characters.',
  },
};

const LINE_FEED = Buffer.from('\n');
const NOTHING = Buffer.alloc(0);
const EQUALS = Buffer.from('=');
const COMMA = Buffer.from(',');

export const rawFormat: RecordFormat = (record, write) => {
  write(record.value);
  write(LINE_FEED);
};

export const jsonFormat: RecordFormat = (record, write) => write(jsonLineOf(record, record.isNull));

/**
 * Adds `isNull` to every empty value, on request or in a compacted topic. Without that field, a compacted topic would
 * refuse the line.
 */
export function jsonFormatOf({ compaction, compactionOptions }: Partial<TopicInfo>, wantsNulls: boolean): RecordFormat {
  const keepsEmpty = compactionOptions?.keepsEmpty === true;
  if (compaction === undefined && !wantsNulls) return jsonFormat;
  const deletesByEmptyValue = compaction !== undefined && !keepsEmpty;
  return (record, write) => write(jsonLineOf(record, deletesByEmptyValue || record.isNull === true, wantsNulls));
}

/** Writes a marker with an empty value. */
export function withMarkers(format: RecordFormat): RecordFormat {
  return (record, write) => format(record.marker === undefined ? record : { ...record, value: NOTHING }, write);
}

/** Reports deletions on stderr, because on stdout they could not be told from records with empty values. */
export function withDeletionNotices(format: RecordFormat, terminal: Pick<Terminal, 'warn'>): RecordFormat {
  return (record, write) => {
    if (record.marker === undefined) return format(record, write);
    const stream = JSON.stringify(Buffer.from(record.key ?? NOTHING).toString());
    terminal.warn(`logdrive: stream ${stream} was deleted at offset ${record.offset} of partition ${record.partition}`);
  };
}

/** The document has the same fields as in the HTTP API, so that a line can be posted there. */
function jsonLineOf(record: ConsumedRecord, isNull?: boolean, marksHeaders?: boolean): Uint8Array {
  const place = {
    topic: record.topic,
    partition: record.partition,
    offset: record.offset,
    timestamp: record.timestamp,
    ...(record.appendTime !== undefined && { appendTime: record.appendTime }),
    // With --markers the kind is in a header.
    ...(record.marker !== undefined && markerIn(record.headers) === undefined && { marker: record.marker }),
  };
  return Buffer.from(`${JSON.stringify(withContent(place, record, isNull, marksHeaders))}\n`);
}

function number(of: (record: ConsumedRecord) => number): RecordFormat {
  return (record, write) => write(Buffer.from(String(of(record))));
}

const DIRECTIVES: Readonly<Record<string, RecordFormat>> = {
  o: number((record) => record.offset),
  p: number((record) => record.partition),
  T: number((record) => record.timestamp),
  S: number((record) => record.value.length),
  K: number((record) => record.key?.length ?? -1),
  t: (record, write) => write(Buffer.from(record.topic)),
  k: (record, write) => write(record.key ?? NOTHING),
  s: (record, write) => write(record.value),
  h: writeHeaders,
};

function writeHeaders(record: ConsumedRecord, write: (bytes: Uint8Array) => void): void {
  record.headers.forEach((header, at) => {
    if (at > 0) write(COMMA);
    write(Buffer.from(header.key));
    write(EQUALS);
    write(header.value);
  });
}

/** The format that FORMAT_FLAGS and --output select. @throws UsageError */
export function formatOf(invocation: Invocation): RecordFormat {
  const wantsJson = invocation.isOn('json') || invocation.output !== 'table';
  if (wantsJson && invocation.given().format !== undefined)
    throw new UsageError('--format cannot be combined with JSON output');
  if (wantsJson) return jsonFormat;
  if (invocation.isOn('nulls')) throw new UsageError('--nulls requires --json');
  return parseRecordFormat(invocation.text('format')!);
}

/** Compiles the value of --format. */
export function parseRecordFormat(text: string): RecordFormat {
  if (text === 'raw') return rawFormat;
  const writers: RecordFormat[] = [];
  // Literal text between directives; %% is part of it.
  for (const part of text.match(/%%|%.?|[^%]+/gs) ?? []) {
    if (part === '%%' || !part.startsWith('%')) {
      const literal = part === '%%' ? Buffer.from('%') : unescapeBytes(part);
      writers.push((_, write) => write(literal));
      continue;
    }
    const directive = DIRECTIVES[part.slice(1)];
    if (directive === undefined) {
      const known = Object.keys(DIRECTIVES).map((letter) => `%${letter}`);
      throw new UsageError(`unknown directive '${part}' in --format; use ${known.join(' ')} and %%, or 'raw'`);
    }
    writers.push(directive);
  }
  return (record, write) => {
    for (const writer of writers) writer(record, write);
  };
}
