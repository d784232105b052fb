/** Reads the steps of a job and its answers from the steps topic. Workers write them: see client/queue/steps.ts. */
import { recordsOf } from '../../../broker/reads/stored-records.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  answerStreamOf,
  firstChars,
  type JobStep,
  markerOf,
  originalOf,
  partitionOfKey,
  type RecordHeader,
  STREAM_NAME_BYTES_MAX,
  stepsStreamOf,
  stepsTopicOf,
  TIME_MS_MAX,
  TIMED_OUT,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { readLog } from './job-records.ts';

export interface Timeline {
  readonly steps: readonly JobStep[];
  /** Says what `steps` lacks, if anything. */
  readonly omission?: string | undefined;
}

/** The header of an answer that names the user who sent it. */
export const ANSWERED_BY_HEADER = 'logdrive-answered-by';

const ENDS = ['answered', 'timed-out', 'elapsed'] as const;
const EVENTS_MAX = 250;
const RESULT_CHARS_MAX = 2_000;
const NAME_CHARS_MAX = 100;
const USER_CHARS_MAX = 200;
/** How many names are checked for an answer. Each has a stream of its own. */
const ANSWERS_MAX = 50;
const READ_BYTES = 1024 * 1024;
/** How much of a job's stream is read. */
const STREAM_BYTES_MAX = 32 * READ_BYTES;

interface Stored {
  readonly value: Uint8Array;
  readonly headers: readonly RecordHeader[];
  readonly timeMs: number;
}

/** @param awaited The names that the job waits for now. */
export async function readTimeline(
  context: QueueContext,
  topic: string,
  queue: string,
  job: string,
  awaited: readonly string[],
): Promise<Timeline> {
  const stepsTopic = context.host.catalog.topic(stepsTopicOf(topic));
  if (stepsTopic?.streams !== true) return { steps: [] };
  const events: JobStep[] = [];
  let omission: string | undefined;
  let bytes = 0;
  for await (const stored of recordsIn(context, stepsTopic, stepsStreamOf(queue, job))) {
    events.push(...eventsOf(stored));
    if (events.length > EVENTS_MAX) {
      events.splice(0, events.length - EVENTS_MAX);
      omission = `only the last ${EVENTS_MAX} events are shown`;
    }
    bytes += stored.value.length;
    if (bytes > STREAM_BYTES_MAX) return { steps: events, omission: 'are too large to be read to their end' };
  }
  const names = [...new Set([...awaited, ...events.flatMap(({ kind, name }) => (kind === 'wait' ? [name!] : []))])];
  if (names.length > ANSWERS_MAX) omission ??= `only ${ANSWERS_MAX} names were checked for an answer`;
  const answers = names.slice(0, ANSWERS_MAX).map(async (name): Promise<readonly JobStep[]> => {
    // The first answer counts.
    for await (const { value, headers, timeMs } of recordsIn(context, stepsTopic, answerStreamOf(queue, job, name))) {
      const json = Buffer.from(value).toString();
      const user = headers.find(({ key }) => key === ANSWERED_BY_HEADER)?.value;
      const by = user && { answeredBy: firstChars(Buffer.from(user).toString(), USER_CHARS_MAX) };
      return json === TIMED_OUT ? [] : [{ kind: 'answer', name, timeMs, ...by, ...resultField(json) }];
    }
    return [];
  });
  const steps = [...events];
  // The events keep the order of their stream, whatever the clocks of its leaders have said.
  for (const answer of (await Promise.all(answers)).flat()) {
    steps.splice(steps.findLastIndex(({ timeMs }) => timeMs <= answer.timeMs) + 1, 0, answer);
  }
  return { steps, omission };
}

/** The names of the waits that a job has begun and not ended. Empty if its steps are missing or too large. */
export async function readOpenWaits(
  context: QueueContext,
  topic: string,
  queue: string,
  job: string,
): Promise<readonly string[]> {
  const stepsTopic = context.host.catalog.topic(stepsTopicOf(topic));
  if (stepsTopic?.streams !== true) return [];
  const open = new Set<string>();
  let bytes = 0;
  for await (const stored of recordsIn(context, stepsTopic, stepsStreamOf(queue, job))) {
    bytes += stored.value.length;
    if (bytes > STREAM_BYTES_MAX) return [];
    for (const { name, end } of eventsOf(stored).filter(({ kind }) => kind === 'wait')) {
      if (end === undefined) open.add(name!);
      else open.delete(name!);
    }
  }
  return [...open];
}

/** The names of all answers that a job has waited for. */
export async function readAwaitedNames(
  context: QueueContext,
  stepsTopic: CatalogTopic,
  stream: string,
): Promise<readonly string[]> {
  const names = new Set<string>();
  for await (const { value } of recordsIn(context, stepsTopic, stream)) {
    for (const { kind, name } of eventsOf({ value, timeMs: 0 })) if (kind === 'wait') names.add(name!);
  }
  return [...names];
}

export async function* recordsIn(context: QueueContext, topic: CatalogTopic, stream: string): AsyncGenerator<Stored> {
  const name = Buffer.from(stream);
  if (name.length > STREAM_NAME_BYTES_MAX) return;
  const where = { topic: { id: topic.id }, partition: partitionOfKey(name, topic.partitions.length), stream };
  let lastOriginal = -1;
  for (let offset: number | undefined; ;) {
    const start = offset === undefined ? ({ kind: 'earliest' } as const) : ({ kind: 'offset', offset } as const);
    const { batches, appendTimes, nextOffset, tail } = await readLog(context, {
      ...where,
      start,
      bytesMax: READ_BYTES,
    });
    for (const [at, batch] of batches.entries()) {
      for (const record of recordsOf(batch)?.values() ?? []) {
        if (record.offset < (offset ?? 0) || markerOf(record) !== undefined) continue;
        const original = originalOf(record);
        // An interrupted relocation leaves copies behind their originals.
        if ((original ?? record).offset <= lastOriginal) continue;
        lastOriginal = (original ?? record).offset;
        const timeMs = original?.appendTimeMs ?? appendTimes?.[at] ?? record.timestampMs;
        yield { value: record.value, headers: record.headers, timeMs };
      }
    }
    if (nextOffset >= tail || nextOffset === offset) return;
    offset = nextOffset;
  }
}

/** Anyone with `append` on the steps topic can write there, so a record that is no entry is skipped. */
function eventsOf({ value, timeMs }: Omit<Stored, 'headers'>): readonly JobStep[] {
  try {
    const { attempt, waits, step, result, $collections } = JSON.parse(Buffer.from(value).toString()) ?? {};
    if (typeof attempt === 'number') return [{ kind: 'attempt', timeMs, delivery: attempt }];
    if (Array.isArray(waits)) return waits.slice(-EVENTS_MAX - 1).flatMap((wait) => waitEventOf(wait, timeMs));
    if (typeof step !== 'string') return [];
    // The contents of a Map or a Set are stored beside the result. Number 1 only stops workers that are too old.
    const { 1: _, ...collections } = $collections ?? {};
    const shown = Object.keys(collections).length === 0 ? result : { result, $collections: collections };
    const json = result?.$undefined === true ? undefined : JSON.stringify(shown);
    return [{ kind: 'step', timeMs, name: firstChars(step, NAME_CHARS_MAX), ...resultField(json) }];
  } catch (error) {
    // JSON.stringify() throws a RangeError for a value that is nested too deeply.
    if (error instanceof SyntaxError || error instanceof RangeError) return [];
    throw error;
  }
}

function waitEventOf(wait: Readonly<Record<string, unknown>> | null, timeMs: number): readonly JobStep[] {
  const { kind, name, dueMs, end } = wait ?? {};
  if ((kind !== 'sleep' && kind !== 'wait') || typeof name !== 'string') return [];
  const untilMs = typeof dueMs === 'number' && Math.abs(dueMs) <= TIME_MS_MAX ? dueMs : undefined;
  return [{ kind, timeMs, name: firstChars(name, NAME_CHARS_MAX), untilMs, end: ENDS.find((known) => known === end) }];
}

function resultField(json: string | undefined): Pick<JobStep, 'result' | 'isCut'> {
  if (json === undefined) return {};
  return json.length > RESULT_CHARS_MAX
    ? { result: firstChars(json, RESULT_CHARS_MAX), isCut: true }
    : { result: json };
}
