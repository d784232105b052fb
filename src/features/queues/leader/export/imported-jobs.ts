/**
 * Reconciles imported queues with the imported options. The two are exported at different moments, and a mirror may
 * store only parts of either, so nothing is assumed about their ages. The records decide, because they carry the
 * options. No job is leased or enqueued with options from `reset-admitted` until `end-import`. In between, the leader:
 *
 *   1. admits the records from the imported position up to the tail, and keeps the verdicts that the queues show;
 *   2. reads the record of each open, postponed or dead job without a row, and proposes `recover` (this file);
 *   3. restarts the queues, which sort their jobs by priority when they start.
 *
 * Undispatched jobs need no step: each imported queue lags like a new one, and leases nothing beyond its lag.
 * A dead job whose record is gone is left out, because every dead job without options would cost a read of its letter.
 * A record that cannot be read or repaired holds up the import, since its job may be urgent or have a single attempt.
 *
 * Crash argument: `end-import` follows the commands of these steps in one log. A leader that does not find it repeats
 * them. `admit` ignores the offsets that it has passed, and `recover` the jobs that have a row. Neither defers a job
 * that its queue has dispatched, so no delay is applied twice.
 *
 * Step 1 comes first, so that a recovered name cannot turn away a job that the source has accepted. If the state does
 * not show whether a job was a duplicate or was replaced, it runs. That includes the jobs that meet a holder without a
 * row, which a new queue has revived between the exports. They were appended after the recovery point.
 */
import { recordsOf, unreadable } from '../../../../broker/reads/stored-records.ts';
import type { TopicLog } from '../../../../node/index.ts';
import { type DecodedRecord, LogError } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { recordIn } from '../../dead-letters/letters.ts';
import { CarriedRecords } from '../../jobs/carried-records.ts';
import type { AdmittedJob, DeadLetterRef, Queue, Queues, RecoveredJobs } from '../../machine/index.ts';
import { jobsWithRowsIn, type Source } from '../options/scanned-jobs.ts';

export interface ImportedJobsParts {
  readonly source: Source;
  readonly machine: Queues;
  readonly reads: TopicLog['reads'];
  /** The end of step 1. The scanner admits the later records. */
  readonly below: number;
}

/** The number of jobs that are examined for one command. */
const JOBS_AT_ONCE = 1_000;
const READ_BYTES = 64 * 1024;
/** The number of dead letters that are read concurrently. */
const LETTERS_AT_ONCE = 20;

export class ImportedJobs {
  readonly #context: QueueContext;
  readonly #parts: ImportedJobsParts;
  readonly #parcels: CarriedRecords;
  /** The Raft groups whose dead letters could not be read. */
  readonly #unreadable = new Set<number>();

  constructor(context: QueueContext, parts: ImportedJobsParts) {
    this.#context = context;
    this.#parts = parts;
    this.#parcels = new CarriedRecords(parts.machine, () => context.host.get(parts.source.groupId)?.reads);
  }

  /** Yields the content of each `recover` command. @throws LogError if the log cannot be read now. */
  async *recover(): AsyncGenerator<RecoveredJobs> {
    const { machine, below } = this.#parts;
    const { table, skipped } = machine.admitted;
    for (const [queue, page] of pagesOf(machine)) {
      await this.#context.nextTick();
      const offsets = page.filter((offset) => offset < below);
      const withoutRows = offsets.filter((offset) => table.get(offset) === undefined);
      const jobs = await this.#read(queue, withoutRows);
      const hasEnded = (offset: number): boolean => skipped.has(offset) || table.get(offset)?.stage === 'dead';
      const disputed = offsets.filter((offset) => queue.postponed.has(offset) && hasEnded(offset));
      if (jobs.length + disputed.length > 0) yield { jobs, disputed };
    }
  }

  /** Reads the options of jobs from the log, from parcels, or from the dead letters of redriven jobs. */
  async #read(queue: Queue, offsets: readonly number[]): Promise<readonly AdmittedJob[]> {
    const { source } = this.#parts;
    const unread = new Set(offsets);
    const found: AdmittedJob[] = [];
    for (const batches of [this.#fromLog(unread), this.#fromParcels(unread)]) {
      for await (const batch of batches) {
        const records = [...(recordsOf(batch)?.values() ?? [])];
        found.push(
          ...jobsWithRowsIn(
            source,
            records.filter(({ offset }) => unread.delete(offset)),
          ),
        );
      }
    }
    const redriven = [...unread].flatMap((offset) => {
      const copy = queue.find(offset)?.copy;
      return copy === undefined ? [] : [{ offset, copy }];
    });
    for (let at = 0; at < redriven.length; at += LETTERS_AT_ONCE) {
      const some = redriven.slice(at, at + LETTERS_AT_ONCE);
      const records = await Promise.all(some.map(({ offset, copy }) => this.#fromLetter(offset, copy)));
      found.push(
        ...jobsWithRowsIn(
          source,
          records.filter((record) => record !== undefined),
        ),
      );
    }
    return found;
  }

  /** @param unread Ascending offsets. The caller removes those that it finds. */
  async *#fromLog(unread: ReadonlySet<number>): AsyncGenerator<Uint8Array> {
    const { reads } = this.#parts;
    let passed = 0;
    for (const offset of unread) {
      if (offset < Math.max(passed, reads.earliest)) continue;
      const outcome = await reads.read(offset, READ_BYTES);
      if (outcome.kind === 'trimmed') continue;
      if (outcome.kind !== 'batches') throw unreadable(offset, outcome.kind);
      yield* outcome.batches;
      passed = outcome.nextOffset;
      await this.#context.nextTick();
    }
  }

  async *#fromParcels(unread: ReadonlySet<number>): AsyncGenerator<Uint8Array> {
    const { carried } = this.#parts.machine;
    for (const offset of unread) {
      // A parcel may be replaced while it is read.
      for (let parcel = carried.parcelOf(offset); parcel !== undefined; parcel = carried.parcelOf(offset)) {
        const wanted = [...parcel.offsets].filter((other) => unread.has(other));
        const batches = await this.#parcels.select(parcel.id, wanted);
        yield* batches ?? [];
        await this.#context.nextTick();
        if (batches !== undefined) break;
      }
    }
  }

  /** A dead-letter topic without a leader must not stop all queues of this partition. */
  async #fromLetter(offset: number, copy: DeadLetterRef): Promise<DecodedRecord | undefined> {
    if (this.#unreadable.has(copy.group)) return undefined;
    try {
      const letter = await this.#context.deadLetters.readRecord(copy, { group: this.#parts.source.groupId, offset });
      const record = letter && recordIn(letter);
      return record && { ...record, offset };
    } catch (error) {
      if (!LogError.is(error)) throw error;
      const text = 'dead letters cannot be read after an import: redriven jobs may run without their options';
      const fields = { err: error, topic: this.#parts.source.topic.name };
      if (!this.#unreadable.has(copy.group)) this.#context.env.logger.warn(fields, text);
      this.#unreadable.add(copy.group);
      return undefined;
    }
  }
}

/** The offsets of all jobs, in ascending pages. Without leases, a job can only move on to a table that comes later. */
function* pagesOf(machine: Queues): Generator<readonly [Queue, readonly number[]]> {
  for (const queue of machine.working) {
    const open = [...queue.open.keys()].sort((a, b) => a - b);
    for (let at = 0; at < open.length; at += JOBS_AT_ONCE) yield [queue, open.slice(at, at + JOBS_AT_ONCE)];
  }
  for (const table of ['dead', 'postponed'] as const) {
    for (const queue of machine.working) {
      for (let page = pageOf(queue[table], 0); page.length > 0; page = pageOf(queue[table], page.at(-1)! + 1))
        yield [queue, page];
    }
  }
}

function pageOf(table: Pick<Queue['dead'], 'from'>, from: number): readonly number[] {
  const offsets: number[] = [];
  for (const { offset } of table.from(from)) if (offsets.push(offset) === JOBS_AT_ONCE) break;
  return offsets;
}
