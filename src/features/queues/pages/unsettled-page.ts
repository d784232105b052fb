/**
 * Lists the jobs of a queue in one state by the time at which they were appended, on any node. The cursor has an offset
 * for each partition, so no job is listed twice, whatever the clocks of the leaders say.
 */
import { type Ask, askOne } from '../../../broker/leaders/leader-requests.ts';
import type { AnswerOf } from '../../../cluster/index.ts';
import type { CatalogPartition } from '../../../machines/index.ts';
import {
  type DecodedRecord,
  type JobList,
  type JobState,
  type ListedJob,
  LogError,
  type MissingPartition,
  NUMBER_MAX,
} from '../../../protocol/index.ts';
import type { PartitionJob, QueueCalls, UnsettledQuery } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { isLetterOf, recordIn } from '../dead-letters/index.ts';
import { CarriedReader } from '../jobs/carried-jobs.ts';
import { placedJob } from '../jobs/job-records.ts';
import { placeKeyOf } from '../leader/jobs/job-ranks.ts';
import type { DeadLetterRef } from '../machine/index.ts';
import { type ListSource, mergedRows, type Place, type Placed } from './merge.ts';
import { type FoundRecord, invalidCursor, Page, type PageRequest, unlessTransient } from './page.ts';
import { type ReadPlan, RecordReader } from './record-reader.ts';

interface Row extends Placed {
  readonly job: ListedJob;
  readonly record: FoundRecord;
}

export async function unsettledPage(
  context: QueueContext,
  request: PageRequest,
  state: JobState,
): Promise<JobList<ListedJob>> {
  const { topic, isNewest, skip, max, isPartial } = request;
  const prefix = isNewest ? 'n' : 'o';
  const bounds = boundsOf(request, prefix);
  const missing: MissingPartition[] = [];
  const sources = topic.partitions.map(
    (placed, at) =>
      new PartitionJobs(context, request, { placed, state, missing: isPartial ? missing : undefined }, bounds[at]!),
  );
  const page = new Page(context, request);
  let next: string | undefined;
  // One more job tells whether there is a next page.
  for await (const { job, record } of mergedRows(sources, { isNewest, skip, max: max + 1 })) {
    if (page.add(job, record)) continue;
    next = prefix + sources.map(({ bound }) => bound).join('-');
    break;
  }
  return { jobs: page.jobs, ...(next !== undefined && { next }), ...(missing.length > 0 && { missing }) };
}

/** @throws LogError INVALID */
function boundsOf({ topic: { partitions }, after, isNewest }: PageRequest, prefix: string): readonly number[] {
  if (after === undefined) return partitions.map(() => (isNewest ? NUMBER_MAX : 0));
  const bounds = after.slice(1).split('-').map(Number);
  if (after[0] !== prefix || !/^.\d+(-\d+)*$/.test(after) || !bounds.every(Number.isSafeInteger)) throw invalidCursor();
  // All jobs of a partition that was added since are newer.
  return partitions.map((_, at) => bounds[at] ?? 0);
}

interface Selection {
  readonly placed: CatalogPartition;
  readonly state: JobState;
  readonly missing: MissingPartition[] | undefined;
}

class PartitionJobs implements ListSource<Row> {
  /** The rest of the list lies below this offset, or with the oldest first, from it on. */
  bound: number;
  readonly #context: QueueContext;
  readonly #request: PageRequest;
  readonly #selection: Selection;
  readonly #plan: ReadPlan;
  readonly #log: RecordReader;
  /** The readers of dead letters, by Raft group. */
  readonly #letters = new Map<number, RecordReader>();
  readonly #carried: CarriedReader;
  #timeMs = 0;

  constructor(context: QueueContext, request: PageRequest, selection: Selection, bound: number) {
    const { topic, isNewest } = request;
    this.bound = bound;
    this.#context = context;
    this.#request = request;
    this.#selection = selection;
    this.#plan = { isDescending: isNewest, readers: topic.partitions.length };
    this.#log = new RecordReader(context, topic.id, selection.placed.partition, this.#plan);
    this.#carried = new CarriedReader(context, topic, selection.placed.partition);
  }

  async count(place: Place): Promise<{ readonly total: number; readonly below: number }> {
    return (await askOne(this.#selection.placed, this.#context.env, undefined, this.#asking({ place })))[0]!;
  }

  async *rows(skipped: number, sizes: Iterator<number, never>): AsyncGenerator<Row, void> {
    const { isNewest } = this.#request;
    const { placed, missing } = this.#selection;
    try {
      for (let skip = skipped; !isNewest || this.bound > 0; skip = 0) {
        const max = sizes.next().value;
        const asking = this.#asking({ bound: this.bound, isNewest, skip, max });
        const [answer] = await askOne(placed, this.#context.env, missing, asking);
        if (answer === undefined) return;
        const { jobs, tail } = answer;
        for (const { offset } of jobs) this.#log.expect(offset);
        for (const [at, { offset }] of jobs.entries()) {
          this.bound = isNewest ? offset + 1 : offset;
          const stored = this.#log.takeFound(offset);
          if (stored !== undefined) this.#timeMs = stored.appendTimeMs;
          yield this.#rowOf(jobs[at]!, stored?.record ?? (await this.#recordOf(jobs, at).catch(unlessTransient)));
          this.bound = isNewest ? offset : offset + 1;
        }
        if (jobs.length === max) continue;
        this.bound = isNewest ? 0 : Math.max(this.bound, tail);
        return;
      }
    } catch (error) {
      if (missing === undefined || !LogError.is(error) || !error.retriable) throw error;
      missing.push({ partition: placed.partition, reason: `The records of its jobs cannot be read (${error.code}).` });
    }
  }

  #asking(query: Omit<UnsettledQuery, 'state'>): Ask<AnswerOf<'find-unsettled', QueueCalls>> {
    const unsettled = { ...query, state: this.#selection.state };
    return async ({ groupId, partition }, ...limits) => {
      const call = { groupId, partition, queue: this.#request.queue, unsettled };
      return (await this.#context.ask(groupId, 'find-unsettled', call, ...limits)).head;
    };
  }

  #rowOf(job: PartitionJob, record: FoundRecord): Row {
    const { partition } = this.#selection.placed;
    const place = [this.#timeMs, placeKeyOf(partition, job.offset)] as const;
    return { place, job: placedJob(this.#context, this.#request.topic, partition, job), record };
  }

  /** Reads the record of a job, and sets the time of its place. */
  async #recordOf(jobs: readonly PartitionJob[], at: number): Promise<DecodedRecord | undefined> {
    const { offset } = jobs[at]!;
    const stored = await this.#log.take(offset);
    // A job that has outlived its segment is older than all others. An erased one stays beside its neighbor.
    this.#timeMs = stored?.appendTimeMs ?? (offset < this.#log.earliest ? 0 : this.#timeMs);
    const upcoming = (): readonly number[] => jobs.slice(at).map((job) => job.offset);
    return stored?.record ?? (await this.#carried.take(offset, upcoming)) ?? (await this.#recordInLetter(jobs, at));
  }

  async #recordInLetter(jobs: readonly PartitionJob[], at: number): Promise<DecodedRecord | undefined> {
    const { copy, offset } = jobs[at]!;
    const reader = copy && this.#readerOf(copy);
    if (reader === undefined) return undefined;
    if (!reader.expects(copy!.offset)) {
      for (const job of jobs.slice(at)) if (job.copy?.group === copy!.group) reader.expect(job.copy.offset);
    }
    const letter = await reader.take(copy!.offset);
    const job = { group: this.#selection.placed.groupId, offset };
    if (letter === undefined || !isLetterOf(this.#context.host.catalog, job, copy!, letter.record)) return undefined;
    return recordIn(letter.record);
  }

  /** @returns undefined if the dead-letter topic was deleted. */
  #readerOf({ group }: DeadLetterRef): RecordReader | undefined {
    const { catalog } = this.#context.host;
    if (catalog.isDeleted(group)) return undefined;
    if (!this.#letters.has(group)) {
      const topic = catalog.topicOfGroup(group);
      if (topic === undefined) throw new LogError('NOT_YET', 'The catalog of this node lacks the dead-letter topic.');
      const { partition } = topic.partitions.find(({ groupId }) => groupId === group)!;
      this.#letters.set(group, new RecordReader(this.#context, topic.id, partition, this.#plan));
    }
    return this.#letters.get(group);
  }
}
