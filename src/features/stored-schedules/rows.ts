/** Reads and writes the rows of stored schedules, on the leader of their table and within its term. */
import { usedFraction } from '../../base/shares.ts';
import type { Context } from '../../broker/feature.ts';
import { expectAppended } from '../../broker/leaders/leader-requests.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { InternalLog } from '../../node/index.ts';
import { LogError, STORED_SCHEDULES_BYTES_MAX } from '../../protocol/index.ts';
import { nextDueMs, sharedIdOf, skippedUntil } from '../../protocol/schedule/index.ts';
import {
  type Author,
  bytesOf,
  type Definition,
  encodeScheduleCommand,
  type Progress,
  payerOf,
  type Row,
  type ScheduleCommand,
  type ScheduleTable,
} from './machine/index.ts';

/** A progress whose derived fields are not up to date. */
export type NewProgress = Omit<Progress, 'nextMs'>;

export class Rows {
  readonly table: ScheduleTable;
  readonly #context: Context;
  readonly #log: InternalLog;
  /** The last task of each name that has one in progress. */
  readonly #lastTasks = new Map<string, Promise<unknown>>();
  /** What the rows that are not committed yet add to the table. */
  #pendingBytes = 0;

  constructor(context: Context, table: ScheduleTable, log: InternalLog) {
    this.#context = context;
    this.table = table;
    this.#log = log;
  }

  /** A schedule ends with its topic, even before its row is deleted. */
  get(name: string): Row | undefined {
    const row = this.table.rows.get(name);
    return row === undefined || this.isOrphaned(row) ? undefined : row;
  }

  isOrphaned({ definition }: Row): boolean {
    return this.#context.host.catalog.isDeleted(definition.groupId);
  }

  /** Undefined if the topic was deleted, or is newer than this node's catalog. */
  topicOf({ definition }: Row): CatalogTopic | undefined {
    return this.#context.host.catalog.topicOfGroup(definition.groupId);
  }

  /** Runs the tasks of one schedule one after another. Only they may write its row. */
  exclusively<T>(name: string, task: () => Promise<T>): Promise<T> {
    const running = (this.#lastTasks.get(name)?.then(task, task) ?? task()).finally(() => {
      if (this.#lastTasks.get(name) === running) this.#lastTasks.delete(name);
    });
    this.#lastTasks.set(name, running);
    return running;
  }

  /** Runs work within a time slice of the event loop. A rare cron expression takes milliseconds to evaluate. */
  sliced<T>(work: () => T): Promise<Awaited<T>> {
    return this.#context.fetch.scheduler.run(this, work);
  }

  /** Returns a producer id that does not depend on the permissions of the author. It never leaves the nodes. */
  newProducerId(): string {
    return sharedIdOf(Buffer.from(this.#context.env.random.bytes(16)).toString('hex'));
  }

  /** Creates or replaces a row. @throws LogError INVALID if the table has no room for it. */
  async put(name: string, definition: Definition, compute: () => NewProgress): Promise<Row> {
    const row = { name, definition, progress: await this.sliced(() => this.#completed(definition, compute())) };
    const before = this.table.rows.get(name);
    if (before !== undefined && isSame(before.definition, definition) && isSame(before.progress, row.progress)) {
      return before;
    }
    const growth = Math.max(0, bytesOf(row) - (before?.bytes ?? 0));
    if (growth > 0) this.#expectRoom(payerOf(definition), growth);
    this.#pendingBytes += growth;
    try {
      await this.#commit({ kind: 'put', ...row });
    } finally {
      this.#pendingBytes -= growth;
    }
    return row;
  }

  /** Writes nothing if the progress stays the same. */
  async update({ name, definition, progress: before }: Row, compute: () => NewProgress): Promise<Row> {
    const progress = await this.sliced(() => this.#completed(definition, compute()));
    if (!isSame(before, progress)) await this.#commit({ kind: 'update', name, progress });
    return { name, definition, progress };
  }

  delete(name: string): Promise<void> {
    return this.#commit({ kind: 'delete', name });
  }

  #completed({ maxRuns = Number.POSITIVE_INFINITY }: Definition, given: NewProgress): Progress {
    const { pausedBy, isRevoked, finishedMs = this.#context.env.clock.nowMs() } = given;
    const skipsNow = given.skipUntilMs !== undefined && given.state.target === undefined;
    const state = skipsNow ? skippedUntil(given.state, given.skipUntilMs) : given.state;
    return {
      state,
      nextMs: nextDueMs(state),
      pausedBy,
      skipUntilMs: skipsNow ? undefined : given.skipUntilMs,
      isRevoked,
      finishedMs: state.runs >= maxRuns ? finishedMs : undefined,
    };
  }

  #expectRoom(author: Author, growth: number): void {
    const added = this.#pendingBytes + growth;
    const own = (this.table.bytesByAuthor.get(author.name) ?? 0) + added;
    if (usedFraction(own, this.table.bytes + added, STORED_SCHEDULES_BYTES_MAX) <= 1) return;
    const what = `Stored schedules take ${this.table.bytes} bytes, and the limit is ${STORED_SCHEDULES_BYTES_MAX}`;
    throw new LogError('INVALID', `${what}: there is no room for more of "${author.name}". Delete unused schedules.`);
  }

  async #commit(command: ScheduleCommand): Promise<void> {
    expectAppended(await this.#log.propose(encodeScheduleCommand(command)));
  }
}

/** Compares stored values, whose fields may be in any order or undefined. */
function isSame(one: unknown, other: unknown): boolean {
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return one === other;
  const fields = Object.keys({ ...one, ...other }) as (keyof object)[];
  return fields.every((field) => isSame(one[field], other[field]));
}
