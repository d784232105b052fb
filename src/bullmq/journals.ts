/**
 * The notes and the log of each job. Both are streams of TOPIC.steps that are named after the job, so the node keeps
 * them for as long as the job exists, and deletes them afterwards. A call with the signal `until` waits through
 * outages, and the job's later calls wait behind it.
 */
import type { LogRecord, Stream, Topic } from '../client/index.ts';
import { hasCode, unless } from './errors.ts';
import { persist } from './outages.ts';
import type { JobNotes } from './records.ts';
import { Turns } from './turns.ts';

const NOTES_MAX = 32;
const COUNTED_JOBS_MAX = 2_000;
const BATCH_ROWS_MAX = 1_000;
const BATCH_CHARS_MAX = 100_000;
const RELOCATED_HEADER = 'logdrive-relocated';

export class Journals {
  readonly #steps: Topic<unknown, string>;
  readonly #queue: string;
  /** Keeps the order of calls that the application does not await. */
  readonly #turns = new Turns();
  /** The number of notes that this process has added to its most recent jobs. */
  readonly #writes = new Map<string, number>();

  constructor(steps: Topic<unknown, string>, queue: string) {
    this.#steps = steps;
    this.#queue = queue;
  }

  /** Reads the notes of a job, and replaces many by their sum. */
  notes(ref: string, until?: AbortSignal): Promise<JobNotes> {
    return this.#use(ref, until, async (stream) => {
      const { records, etag } = await recordsOf(stream);
      const notes: JobNotes = {};
      for (const { value } of records) Object.assign(notes, value);
      if (records.length <= NOTES_MAX) return notes;
      const appending = stream.append(notes, { ifVersion: etag });
      const ack = await unless(appending, 'VERSION_CONFLICT', 'TOO_LARGE');
      if (ack?.offset !== undefined) await unless(stream.trim(ack.offset), 'NOT_FOUND');
      return notes;
    });
  }

  /** Small notes that wait together become one record. */
  async note(ref: string, notes: JobNotes, until?: AbortSignal): Promise<void> {
    const [, later] = await this.#turns.share(ref, kindOf('notes', notes), notes, (all) => {
      const sum: JobNotes = {};
      for (const one of all) Object.assign(sum, one);
      return this.#request(ref, until, (stream) => stream.append(sum));
    });
    if (later > 0) return;
    // A long job may report its progress for hours without a read.
    const writes = (this.#writes.get(ref) ?? 0) + 1;
    this.#writes.delete(ref);
    if (writes > NOTES_MAX) await this.notes(ref, until);
    else this.#writes.set(ref, writes);
    if (this.#writes.size > COUNTED_JOBS_MAX) this.#writes.delete(this.#writes.keys().next().value!);
  }

  async logs(ref: string): Promise<string[]> {
    return (await this.#use(`${ref}/logs`, undefined, recordsOf)).records.map(({ value }) => value as string);
  }

  /** @returns the number of rows. */
  async log(ref: string, row: string, keep?: number, until?: AbortSignal): Promise<number> {
    const name = `${ref}/logs`;
    const [count, later] = await this.#turns.share(
      name,
      kindOf(String(keep), String(row)),
      String(row),
      async (rows) => {
        for (const batch of batchesOf(rows)) await this.#request(name, until, (stream) => stream.appendBatch(batch));
        const { records } = await this.#request(name, until, (stream) => stream.info());
        if (keep && records > keep) await this.#request(name, until, (stream) => keepLast(stream, keep));
        return records;
      },
    );
    return Math.min(count - later, keep || count);
  }

  trimLogs(ref: string, keep: number): Promise<void> {
    return this.#use(`${ref}/logs`, undefined, (stream) => keepLast(stream, keep));
  }

  /** Waits for the writes that the application has not awaited. */
  async flush(ref: string): Promise<void> {
    await this.#turns.pending(ref);
    await this.#turns.pending(`${ref}/logs`);
  }

  #use<T>(name: string, until: AbortSignal | undefined, work: (stream: Stream<unknown>) => Promise<T>): Promise<T> {
    return this.#turns.run(name, () => this.#request(name, until, work));
  }

  #request<T>(name: string, until: AbortSignal | undefined, work: (stream: Stream<unknown>) => Promise<T>): Promise<T> {
    const attempt = (): Promise<T> => this.#turns.bounded(() => work(this.#steps.stream(`${this.#queue}/${name}`)));
    return until === undefined ? attempt() : persist(until, attempt);
  }
}

/** A value that may be too large for a record shares no turn, so that it fails alone. */
function kindOf(kind: string, value: unknown): string | symbol {
  return JSON.stringify(value).length > BATCH_CHARS_MAX ? Symbol() : kind;
}

function* batchesOf(rows: readonly string[]): Generator<string[]> {
  for (let at = 0; at < rows.length;) {
    const first = at;
    const end = Math.min(rows.length, at + BATCH_ROWS_MAX);
    for (let chars = 0; at < end && chars < BATCH_CHARS_MAX;) chars += rows[at++]!.length;
    yield rows.slice(first, at);
  }
}

async function keepLast(stream: Stream<unknown>, keep: number): Promise<void> {
  const lastRemoved = (await recordsOf(stream)).records.at(-keep - 1);
  if (lastRemoved !== undefined) await stream.trim(lastRemoved.offset + 1);
}

interface Journal {
  readonly records: readonly LogRecord<unknown, string>[];
  /** The etag of the last of these records. */
  readonly etag: string;
}

/** A node moves old streams to the end of the log. An interrupted move leaves copies behind their originals. */
async function recordsOf(stream: Stream<unknown>): Promise<Journal> {
  const reader = stream.read({ follow: false });
  const records: LogRecord<unknown, string>[] = [];
  let { etag } = reader;
  let last = -1;
  try {
    for await (const record of reader) {
      const moved = record.headers.find(({ key }) => key === RELOCATED_HEADER);
      const original = moved ? Number.parseInt(new TextDecoder().decode(moved.value), 10) : record.offset;
      if (original <= last) continue;
      records.push(record);
      etag = reader.etag;
      last = original;
    }
  } catch (error) {
    if (hasCode(error, 'TRIMMED') && records.length > 0) return await recordsOf(stream);
    throw error;
  }
  return { records, etag };
}
