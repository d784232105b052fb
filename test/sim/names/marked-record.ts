/**
 * The records in which old data has its named and delayed jobs, on a topic with streams. No client writes them today.
 */
import { JOB_HEADER } from '../../../src/protocol/index.ts';

export interface MarkedJob {
  readonly value: string;
  readonly name?: string | undefined;
  readonly afterMs?: number | undefined;
}

export interface MarkedRecord {
  readonly value: string;
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** The name is the key of the record, and replaces every earlier job of that name. */
export function markedRecordOf({ value, name, afterMs = 0 }: MarkedJob, nowMs: number): MarkedRecord {
  const parts = [
    ...(name === undefined ? [] : ['named']),
    ...(afterMs > 0 ? [`due=${Math.ceil(nowMs + afterMs)}`] : []),
  ];
  return {
    value,
    ...(name !== undefined && { key: name }),
    ...(parts.length > 0 && { headers: { [JOB_HEADER]: parts.join() } }),
  };
}
