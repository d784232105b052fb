/** The header with which releases up to 0.11.0 marked a named or delayed job. Its name is the key of its record. */
import type { RecordHeader } from './records.ts';

/** Its value is `named`, `due=TIME` or `named,due=TIME`. With any other value, it is an ordinary header. */
export const JOB_HEADER = 'logdrive-job';

export interface JobMark {
  readonly isNamed: boolean;
  /** The earliest start of the job, in ms since the epoch, or 0. */
  readonly dueMs: number;
}

const MARK = /^(?:named|(?:named,)?due=(\d{1,15}))$/;
const DECODER = new TextDecoder();

export function jobMarkOf({ key, value }: RecordHeader): JobMark | undefined {
  const match = key === JOB_HEADER ? MARK.exec(DECODER.decode(value)) : null;
  return match === null ? undefined : { isNamed: match[0].startsWith('named'), dueMs: Number(match[1] ?? 0) };
}

export function jobMarkIn(headers: readonly RecordHeader[]): JobMark | undefined {
  return headers.map(jobMarkOf).find((mark) => mark !== undefined);
}
