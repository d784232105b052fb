/**
 * Converts lines into records: as text with an optional key, or as JSON in the format of `consume --json`. The whole
 * input can also be one record.
 */
import { parseJson } from '../../../src/base/json.ts';
import { isBlankLine, layoutAdvice } from '../../../src/base/json-lines.ts';
import { recordOfJson } from '../../../src/base/record-json.ts';
import { epochMs } from '../../../src/base/times.ts';
import { LogError } from '../../../src/client/index.ts';
import { isUnmarked } from '../../../src/protocol/empty-values.ts';
import type { LineFormat, LineRecord } from './line-records.ts';

/** Fields that are the same for all records of a run. */
export interface CommonParts {
  readonly headers: readonly { readonly key: string; readonly value: Uint8Array }[];
  readonly partition: number | undefined;
}

export interface TextOptions extends CommonParts {
  /** Separates key and value at its first occurrence. A line without it is a value without a key. */
  readonly keySeparator: Uint8Array | undefined;
  /** A \r at the end of a line is not part of the record. */
  readonly isCrlf: boolean;
  readonly isWhole: boolean;
  readonly recordBytesMax: number;
  /** Called when the first line has a \r inside, because the lines of the input may end with \r alone. */
  readonly onCarriageReturn: () => void;
  /** Called if the input begins like a compressed file, which has no lines. */
  readonly onCompressed: (advice: string) => void;
  /** Called for the first line without the separator, because the input may use a different one. */
  readonly onNoKey: (lineNumber: number) => void;
}

const CARRIAGE_RETURN = 0x0d;

/** The first bytes of compressed files in hex, by the program that reads them. */
const SIGNATURES = { gzip: '1f8b08', zstd: '28b52ffd', xz: 'fd377a585a00', lz4: '04224d18' } as const;

function compressionAdvice(firstLine: Buffer): string | undefined {
  const start = firstLine.toString('hex', 0, 6);
  const [program] = Object.entries(SIGNATURES).find(([, signature]) => start.startsWith(signature)) ?? [];
  return program && `the input is compressed: pipe it through ${program} -dc, or store it as one record with --whole`;
}

export function textFormat(options: TextOptions): LineFormat {
  const { keySeparator, isCrlf, isWhole, recordBytesMax } = options;
  const common = commonOf(options);
  let isFirst = !isWhole;
  let hasReported = keySeparator === undefined;
  const recordOf = (bytes: Buffer, lineNumber: number): LineRecord => {
    const hasReturn = bytes.at(-1) === CARRIAGE_RETURN;
    const advice = isFirst ? compressionAdvice(bytes) : undefined;
    if (advice !== undefined) options.onCompressed(advice);
    else if (isFirst && isCrlf && bytes.subarray(0, -1).includes(CARRIAGE_RETURN)) options.onCarriageReturn();
    isFirst = false;
    const line = hasReturn && isCrlf ? bytes.subarray(0, -1) : bytes;
    const at = keySeparator === undefined ? -1 : line.indexOf(keySeparator);
    if (at === -1) {
      if (!hasReported) options.onNoKey(lineNumber);
      hasReported = true;
      return { value: line, ...common };
    }
    return { key: line.subarray(0, at), value: line.subarray(at + keySeparator!.length), ...common };
  };
  // Neither the separator nor the \r is part of the record.
  return { recordOf, isWhole, lineBytesMax: recordBytesMax + (keySeparator?.length ?? 0) + (isCrlf ? 1 : 0) };
}

/** Bytes of a JSON line besides the record itself: topic, partition, offset, times, field names. */
const JSON_OVERHEAD_BYTES = 65_536;

export interface JsonOptions extends CommonParts {
  readonly recordBytesMax: number;
  /** Called for the first line whose timestamp is in 1970 to 1973 if read as ms, but recent if read as seconds. */
  readonly onSeconds: (lineNumber: number) => void;
}

/** @param advice Explains an error by the kind of the whole input. */
function parseLine(line: Buffer, advice: string | undefined): ReturnType<typeof recordOfJson> {
  let json: unknown;
  try {
    json = parseJson(line, 'it');
    return recordOfJson(json);
  } catch (cause) {
    if (!LogError.is(cause)) throw cause;
    if (advice !== undefined) throw new LogError('INVALID', advice, { cause });
    if (json === undefined) throw cause;
    throw new LogError(cause.code, `${cause.message}; to store each line as it is, omit --json`, { cause });
  }
}

/** Topic, partition and offset in the line are ignored. */
export function jsonFormat({ recordBytesMax, onSeconds, ...common }: JsonOptions): LineFormat {
  const { headers = [], ...others } = commonOf(common);
  let hasReported = false;
  let isFirst = true;
  let advice: string | undefined;
  const recordOf = (line: Buffer, lineNumber: number): LineRecord | undefined => {
    if (isBlankLine(line)) return undefined;
    if (isFirst) advice = compressionAdvice(line) ?? layoutAdvice(line);
    isFirst = false;
    const { key, value, headers: own = [], timestampMs, isNull, offset } = parseLine(line, advice);
    if (!hasReported && timestampMs !== undefined && epochMs(timestampMs) !== timestampMs) {
      onSeconds(lineNumber);
      hasReported = true;
    }
    return {
      key,
      value,
      headers: [...own, ...headers],
      ...(timestampMs !== undefined && { timestamp: timestampMs }),
      ...(isNull !== undefined && { isNull }),
      ...(offset !== undefined && { offset }),
      ...others,
    };
  };
  // JSON may need six characters for one byte (\u0000).
  return { recordOf, isWhole: false, lineBytesMax: 6 * recordBytesMax + JSON_OVERHEAD_BYTES };
}

function commonOf({ headers, partition }: CommonParts): Partial<CommonParts> & Pick<LineRecord, 'partition'> {
  return { ...(headers.length > 0 && { headers }), ...(partition !== undefined && { partition }) };
}

/** The format for a compacted topic, in which a line without a key is not a valid record. */
export function requiringKeys(format: LineFormat): LineFormat {
  const recordOf = (line: Buffer, lineNumber: number): LineRecord | undefined => {
    const record = format.recordOf(line, lineNumber);
    if (record === undefined || record.key !== undefined) return record;
    throw new LogError('INVALID', 'it has no key, and the topic is compacted');
  };
  return { ...format, recordOf };
}

/** The format for a compacted topic without `keepsEmpty`, which cannot store an empty value that keeps its key. */
export function refusingKeptValues(format: LineFormat): LineFormat {
  const recordOf = (line: Buffer, lineNumber: number): LineRecord | undefined => {
    const record = format.recordOf(line, lineNumber);
    if (record?.value.length !== 0 || record.isNull !== false) return record;
    throw new LogError('INVALID', 'its empty value would delete its key, because the topic lacks keepsEmpty');
  };
  return { ...format, recordOf };
}

/** The format for a compacted topic, in which an empty value must say whether it deletes its key. */
export function requiringMarks(format: LineFormat): LineFormat {
  const recordOf = (line: Buffer, lineNumber: number): LineRecord | undefined => {
    const record = format.recordOf(line, lineNumber);
    if (record === undefined || !isUnmarked(record)) return record;
    const remedy = 'use --null-empty to delete its key, or --json with isNull: false to store the value';
    throw new LogError('INVALID', `its value is empty, and the topic is compacted; ${remedy}`);
  };
  return { ...format, recordOf };
}

/** The format in which an empty value is null, unless its line says otherwise. */
export function withNullForEmpty(format: LineFormat): LineFormat {
  const recordOf = (line: Buffer, lineNumber: number): LineRecord | undefined => {
    const record = format.recordOf(line, lineNumber);
    return record?.value.length === 0 ? { isNull: true, ...record } : record;
  };
  return { ...format, recordOf };
}
