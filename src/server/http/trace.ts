/**
 * W3C Trace Context: records without a trace get that of the request that appends them. Tracing never changes a result,
 * so a malformed trace is ignored, and one that would exceed a limit is left out. Baggage is never stored.
 */
import type { IncomingHttpHeaders } from 'node:http';
import {
  BATCH_OVERHEAD_BYTES,
  MARKER_HEADER,
  type NewRecord,
  RECORD_HEADERS_MAX,
  type RecordHeader,
  recordBytes,
} from '../../protocol/index.ts';

const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;
/** The standard lets a receiver drop a longer tracestate. */
const TRACESTATE_CHARS_MAX = 512;
const NO_TRACE: readonly RecordHeader[] = [];

export interface Tracing {
  /** The record headers with the trace of the request; empty if it has none. */
  readonly trace: readonly RecordHeader[];
  readonly recordBytesMax: number;
  readonly batchBytesMax: number;
}

export function traceOf({ traceparent, tracestate }: IncomingHttpHeaders): readonly RecordHeader[] {
  if (typeof traceparent !== 'string' || !TRACEPARENT.test(traceparent)) return NO_TRACE;
  const parent = { key: 'traceparent', value: Buffer.from(traceparent) };
  const hasState = typeof tracestate === 'string' && tracestate !== '' && tracestate.length <= TRACESTATE_CHARS_MAX;
  return hasState ? [parent, { key: 'tracestate', value: Buffer.from(tracestate, 'latin1') }] : [parent];
}

/** The records of one batch with the trace, or as they are if the batch would be too large with it. */
export function withTrace(tracing: Tracing, records: readonly NewRecord[]): readonly NewRecord[] {
  if (tracing.trace.length === 0) return records;
  const traced = records.map((record) => tracedRecord(tracing, record));
  const bytes = traced.reduce((sum, record) => sum + recordBytes(record), BATCH_OVERHEAD_BYTES);
  return bytes <= tracing.batchBytesMax ? traced : records;
}

function tracedRecord({ trace, recordBytesMax }: Tracing, record: NewRecord): NewRecord {
  const { headers = [] } = record;
  if (headers.length + trace.length > RECORD_HEADERS_MAX) return record;
  if (headers.some(({ key }) => key === 'traceparent' || key === 'tracestate' || key === MARKER_HEADER)) return record;
  const traced = { ...record, headers: [...headers, ...trace] };
  return recordBytes(traced) <= recordBytesMax ? traced : record;
}
