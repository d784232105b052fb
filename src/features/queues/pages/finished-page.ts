/** Lists the jobs in the history of a queue by the time at which they ended, on any node. */
import type { DecodedRecord, JobList, ListedJob, MissingJobPart, MissingPartition } from '../../../protocol/index.ts';
import { LogError } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { decodeEntry, type HistoryState } from '../history/entries.ts';
import { type FinishedJob, FinishedJobs } from '../history/finished-jobs.ts';
import { CarriedReader } from '../jobs/carried-jobs.ts';
import { jobIdAt } from '../jobs/job-ids.ts';
import { textOf } from '../jobs/job-records.ts';
import { unreadablePart } from '../jobs/unreadable-part.ts';
import { firstRows, type Place } from './merge.ts';
import { invalidCursor, Page, type PageRequest, unlessTransient } from './page.ts';
import { RecordReader, type StoredRecord } from './record-reader.ts';

/** The fields of a history that a list has. */
const SUMMARY = ['outcome', 'startedMs', 'finishedMs', 'deliveries', 'error'] as const;
const WITH_OUTPUT = [...SUMMARY, 'progress', 'result', 'resultOmitted'] as const;

export async function finishedPage(
  context: QueueContext,
  request: PageRequest,
  states: readonly HistoryState[],
): Promise<JobList<ListedJob>> {
  const { topic, queue, isNewest, skip, max, isPartial } = request;
  const prefix = isNewest ? 'N' : 'O';
  const after = request.after === undefined ? undefined : parseCursor(request.after, prefix);
  const finished = new FinishedJobs(context, topic, queue);
  if (after === undefined) await finished.flush(isPartial);
  const missing: MissingPartition[] = [];
  const sources = finished.sources(states, { isNewest, after, missing: isPartial ? missing : undefined });
  // One more job tells whether there is a next page.
  const jobs = await firstRows(sources, { isNewest, skip, max: max + 1 });
  const plan = { isDescending: isNewest, readers: topic.partitions.length + finished.steps.partitions.length };
  const [records, histories] = [topic, finished.steps].map(({ id, partitions }) =>
    partitions.map(({ partition }) => new RecordReader(context, id, partition, plan)),
  ) as [RecordReader[], RecordReader[]];
  for (const job of jobs.slice(0, max)) {
    // This node may not know an added partition yet.
    if (job.partition >= records.length) throw new LogError('NOT_YET', 'The catalog of this node is not current.');
    records[job.partition]!.expect(job.offset);
    histories[job.stepsPartition]!.expect(job.stepsOffset);
  }
  const carried = topic.partitions.map(({ partition }) => new CarriedReader(context, topic, partition));
  const carriedOf = (job: FinishedJob): Promise<DecodedRecord | undefined> =>
    carried[job.partition]!.take(job.offset, () =>
      jobs.slice(jobs.indexOf(job)).flatMap(({ partition, offset }) => (partition === job.partition ? offset : [])),
    );
  const page = new Page(context, request);
  let passed = 0;
  for (const job of jobs.slice(0, max)) {
    if (page.isFull) break;
    const steps = histories[job.stepsPartition]!;
    const log = records[job.partition]!;
    let history: StoredRecord | LogError | undefined = steps.takeFound(job.stepsOffset);
    let stored: StoredRecord | LogError | undefined = log.takeFound(job.offset);
    if (history === undefined || stored === undefined) {
      [history, stored] = await Promise.all([
        history ?? steps.take(job.stepsOffset).catch(unlessTransient),
        stored ?? log.take(job.offset).catch(unlessTransient),
      ]);
    }
    // Without a history, the job has been removed meanwhile.
    const record = LogError.is(stored) ? stored : (stored?.record ?? (await carriedOf(job).catch(unlessTransient)));
    if (history !== undefined && !page.add(listed(request, job, history), record)) break;
    passed += 1;
  }
  const next = passed < jobs.length ? `${prefix}${jobs[passed - 1]!.place.join('-')}` : undefined;
  return { jobs: page.jobs, ...(next !== undefined && { next }), ...(missing.length > 0 && { missing }) };
}

function listed({ topic, hasValues }: PageRequest, job: FinishedJob, history: StoredRecord | LogError): ListedJob {
  const { partition, offset, state, place } = job;
  const row = { job: jobIdAt(topic, partition, offset), partition, offset, state };
  const entry = LogError.is(history) ? undefined : decodeEntry(textOf(history.record.value));
  if (entry === undefined) {
    const part: MissingJobPart = LogError.is(history)
      ? unreadablePart('history', history)
      : { part: 'history', reason: 'is malformed' };
    return { ...row, deliveries: 0, finishedMs: place[0], missing: [part] };
  }
  // Spreads would take several times as long. HTTP shows an undefined field as null, so none is added.
  const fields: Record<string, unknown> = row;
  for (const name of hasValues ? WITH_OUTPUT : SUMMARY) if (entry[name] !== undefined) fields[name] = entry[name];
  return fields as unknown as ListedJob;
}

/** @throws LogError INVALID */
function parseCursor(after: string, prefix: string): Place {
  const [, given, timeMs, key] = /^(.)(\d{1,16})-(\d{1,16})$/.exec(after) ?? [];
  if (given !== prefix) throw invalidCursor();
  return [Number(timeMs), Number(key)];
}
