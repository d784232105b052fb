/**
 * Moves the pending rows of finished jobs from the state of a queue into the steps topic.
 *
 * Crash argument: the entry that settles a job also stores its row. A `recorded` entry removes the row only after its
 * record was committed. A leader that dies in between leaves the row to its successor, which appends it again, and
 * readers accept duplicates.
 */
import { onLogError } from '../../../base/background.ts';
import type { TimerHandle } from '../../../base/env.ts';
import { sleep } from '../../../base/sleep.ts';
import { historyStreamOf, type LogError, stepsTopicOf } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { encodeEntry, fittingResult } from '../history/entries.ts';
import { appendToStreams, type StreamRecord } from '../history/steps-topic.ts';
import { jobIdAt } from '../job-ids.ts';
import type { Outcomes } from '../machine/index.ts';
import type { QueueLog, QueuePartition } from './queue-log.ts';

export interface WriterEvents {
  progressOf(offset: number): string | undefined;
  onRecorded(): void;
}

interface Write {
  /** The records that have not been acknowledged. A retry sends only these. */
  readonly records: Set<StreamRecord>;
  /** The sequence number after its last row. */
  readonly before: number;
}

/** How long rows are collected for one write. Results do not wait for this, but lists and exports do, in flush(). */
const LINGER_MS = 50;
/** A write costs two replication rounds, so a queue that has just filled one with this many jobs collects longer. */
const BUSY_RECORDS = 50;
const BUSY_LINGER_MS = 200;
const RETRY_MS = 500;
const RECORDS_MAX = 2_000;
const BYTES_MAX = 1024 * 1024;
/** How long flush() waits. */
const FLUSH_MS = 2_000;

export class HistoryWriter {
  readonly #context: QueueContext;
  readonly #queue: QueuePartition;
  readonly #log: QueueLog;
  readonly #events: WriterEvents;
  /** Set from the time that a write is scheduled until it has ended. */
  #timer: TimerHandle | undefined;
  #write: Write | undefined;
  #failure: LogError | undefined;
  /** The monotonic time before which no write begins. */
  #nextWriteMs = Number.NEGATIVE_INFINITY;

  constructor(context: QueueContext, queue: QueuePartition, log: QueueLog, events: WriterEvents) {
    this.#context = context;
    this.#queue = queue;
    this.#log = log;
    this.#events = events;
  }

  /** Why deliveries are paused, for operators. */
  get blockedReason(): string | undefined {
    if (this.#log.state?.outcomes.isBacklogged !== true) return undefined;
    const what = `the history of finished jobs waits to be written to topic "${stepsTopicOf(this.#queue.topic)}"`;
    return this.#failure === undefined ? what : `${what} (${this.#failure.code})`;
  }

  /** Schedules a write if there are pending rows. */
  schedule(delayMs: number = LINGER_MS): void {
    if (this.#timer !== undefined || this.#log.isEnded || !this.#log.state?.outcomes.pending.length) return;
    const { clock, timers } = this.#context.env;
    this.#timer = timers.after(Math.max(delayMs, this.#nextWriteMs - clock.monotonicMs()), () => void this.#run());
  }

  end(): void {
    this.#timer?.cancel();
  }

  /** Waits briefly for the rows that are pending now. @returns whether they have been recorded. */
  async flush(outcomes: Outcomes): Promise<boolean> {
    const { clock, timers } = this.#context.env;
    const [before, untilMs] = [outcomes.recorded + outcomes.pending.length, clock.monotonicMs() + FLUSH_MS];
    while (outcomes.recorded < before) {
      if (this.#failure !== undefined || this.#log.isEnded || clock.monotonicMs() >= untilMs) return false;
      await sleep(timers, LINGER_MS);
    }
    return true;
  }

  async #run(): Promise<void> {
    const delayMs = await this.#writeNext().catch(
      onLogError((error) => {
        const { topic, name: queue } = this.#queue;
        const level = error.retriable || error.code === this.#failure?.code ? 'debug' : 'warn';
        this.#context.env.logger[level](
          { topic, queue, err: error },
          'the history of jobs cannot be written; retrying',
        );
        this.#failure = error;
        return RETRY_MS;
      }),
    );
    this.#timer = undefined;
    this.schedule(delayMs);
  }

  /** @returns the delay before the next write. */
  async #writeNext(): Promise<number> {
    const { topic, name: queue } = this.#queue;
    const outcomes = this.#log.state?.outcomes;
    if (outcomes === undefined) return LINGER_MS;
    if (this.#write === undefined || this.#write.before <= outcomes.recorded) this.#write = this.#nextWrite(outcomes);
    const { records, before } = this.#write;
    const hasMore = before < outcomes.recorded + outcomes.pending.length;
    const isBusy = !hasMore && records.size >= BUSY_RECORDS;
    await appendToStreams(this.#context, stepsTopicOf(topic), records, (appended) => {
      for (const record of appended) records.delete(record);
    });
    await this.#log.propose({ kind: 'recorded', queue, before });
    this.#failure = undefined;
    this.#events.onRecorded();
    if (isBusy) this.#nextWriteMs = this.#context.env.clock.monotonicMs() + BUSY_LINGER_MS;
    return hasMore ? 0 : LINGER_MS;
  }

  #nextWrite({ pending, recorded }: Outcomes): Write {
    const { routes, options } = this.#context;
    const { topicId, partition, name } = this.#queue;
    const topic = routes.topic({ id: topicId });
    const records = new Set<StreamRecord>();
    let rows = 0;
    for (let bytes = 0; rows < pending.length && records.size < RECORDS_MAX && bytes < BYTES_MAX; rows += 1) {
      const row = pending[rows]!;
      // The limit may have been lowered since the result was accepted.
      const result = fittingResult(row.result, options.batchBytesMax);
      for (let offset = row.first; offset <= row.last; offset += 1) {
        const progress = row.progress || (this.#events.progressOf(offset) ?? '');
        const value = Buffer.from(encodeEntry({ ...row, result, progress }));
        records.add({ key: Buffer.from(historyStreamOf(name, jobIdAt(topic, partition, offset))), value });
        bytes += value.length;
      }
    }
    return { records, before: recorded + rows };
  }
}
