/**
 * Answers the calls to the leader of the table. A change waits for the attempt in progress, so no run begins under the
 * old row after the change has returned.
 *
 * The API has checked `names` on the schedule. Many users have that permission on `*` for their consumer groups, so a
 * schedule is also protected by its topic: only those who may append its record or manage the topic can change it.
 */
import { onLogError } from '../../base/background.ts';
import { runInChunks } from '../../base/chunks.ts';
import { expectWriter } from '../../broker/copies/mirrored-topic.ts';
import type { Context } from '../../broker/feature.ts';
import { HourlyWarnings } from '../../broker/hourly-warnings.ts';
import { expectLeading } from '../../broker/leaders/leader-requests.ts';
import type { Leader } from '../../broker/leaders/leaders.ts';
import { expectCurrentCatalog } from '../../broker/nodes/catalog-sync.ts';
import { topicNotFound } from '../../broker/topics/topics.ts';
import type { AnswerOf, CallOf } from '../../cluster/index.ts';
import { type CatalogTopic, isReadOnly, mirrorOf } from '../../machines/index.ts';
import type { InternalLog } from '../../node/index.ts';
import {
  type ExportedSchedule,
  isCovered,
  LogError,
  mayDescribeTopic,
  type Rights,
  type StoredSchedule,
} from '../../protocol/index.ts';
import {
  advanced,
  dropsOwedRuns,
  expectOwedRunsKept,
  redefined,
  requested,
  type Times,
  withDueOwed,
} from '../../protocol/schedule/index.ts';
import type { Authors } from './authors.ts';
import type { ScheduleCalls } from './calls.ts';
import { describe } from './descriptions.ts';
import type { Row, ScheduleTable } from './machine/index.ts';
import { findPage, PAGE_ROWS_MAX, type Page } from './pages.ts';
import { findProblems, type StoredProblems } from './problems.ts';
import { type NewProgress, Rows } from './rows.ts';
import { Runner } from './runner.ts';
import { isRecordCovered } from './stored-record.ts';
import { carriedIn, exported } from './transfer.ts';

type Request<Name extends keyof ScheduleCalls> = CallOf<Name, ScheduleCalls>;
type Answer<Name extends keyof ScheduleCalls> = Promise<AnswerOf<Name, ScheduleCalls>>;
type Import = Request<'import-schedules'>;

const DROPPED_BY_PAUSE =
  'a pause has dropped the oldest overdue runs of a stored schedule: append their records yourself';

export class ScheduleLeader implements Leader {
  readonly #context: Context;
  readonly #log: InternalLog;
  readonly #rows: Rows;
  readonly #runner: Runner;
  readonly #warnings: HourlyWarnings;

  constructor(context: Context, authors: Authors, table: ScheduleTable, log: InternalLog) {
    this.#context = context;
    this.#log = log;
    this.#rows = new Rows(context, table, log);
    this.#warnings = new HourlyWarnings(context.env);
    this.#runner = new Runner(context, this.#rows, authors, this.#warnings);
  }

  tick(): void {
    this.#runner.tick();
  }

  end(): void {
    this.#runner.end();
  }

  problems(): Promise<StoredProblems> {
    const { clock, timers } = this.#context.env;
    return runInChunks(findProblems(this.#rows, clock.nowMs()), timers);
  }

  store({ name, rights, definition, times }: Request<'store-schedule'>): Answer<'store-schedule'> {
    return this.#changing(name, async (before) => {
      if (before !== undefined && !mayChange(rights, before)) return { isDenied: true };
      for (const { groupId, topic } of [definition, before?.definition ?? definition]) {
        expectWriter(this.#topic(groupId, topic));
      }
      const row = await this.#rows.put(name, definition, () => this.#stored(before, times));
      return { schedule: await this.#describe(row, rights) };
    });
  }

  /** The progress of a schedule that is stored with these times. It keeps its count of runs and its pause. */
  #stored(before: Row | undefined, times: Times): NewProgress {
    const nowMs = this.#context.env.clock.nowMs();
    if (before === undefined) return { state: { ...times, id: this.#rows.newProducerId(), runs: 0, afterMs: nowMs } };
    const { progress } = before;
    // Unset fields are missing from a call, and must still replace the old ones.
    const { cron, everyMs, timeZone, missed } = times;
    // New times would make the runs of a pause owed ones.
    const current = progress.pausedBy === 'user' ? advanced(progress.state, nowMs) : progress.state;
    const state = { ...redefined(current, { cron, everyMs, timeZone, missed }, nowMs), failure: undefined };
    const hadEnded = progress.finishedMs !== undefined || progress.isRevoked === true;
    if (!hadEnded) expectOwedRunsKept(before.name, current, state);
    const skipUntilMs = hadEnded ? nowMs : progress.skipUntilMs;
    // A finished schedule gets a new `finishedMs`, so it is not forgotten while an application keeps storing it.
    return { ...progress, state, isRevoked: undefined, skipUntilMs, finishedMs: undefined };
  }

  change({ name, rights, action }: Request<'change-schedule'>): Answer<'change-schedule'> {
    return this.#changing(name, async (row) => {
      if (row === undefined || !maySee(rights, row)) return {};
      if (!mayChange(rights, row)) return { isDenied: true };
      expectWriter(this.#topic(row.definition.groupId, row.definition.topic));
      if (action === 'delete') await this.#rows.delete(name);
      const changed = action === 'delete' ? row : await this.#rows.update(row, () => this.#changed(row, action));
      return { schedule: await this.#describe(changed, rights) };
    });
  }

  #changed({ name, progress }: Row, action: string): NewProgress {
    const nowMs = this.#context.env.clock.nowMs();
    const { state, pausedBy, isRevoked, finishedMs } = progress;
    if (action === 'pause') {
      if (pausedBy === 'user') return progress;
      const paused = withDueOwed(state, nowMs);
      // An operator must always be able to stop a schedule, so a pause is not refused.
      if (dropsOwedRuns(state, paused)) this.#warnings.warn({ schedule: name }, DROPPED_BY_PAUSE);
      return { ...progress, pausedBy: 'user', state: paused };
    }
    if (action === 'resume') {
      // The runs since a backup count as missed, because nobody has chosen to leave them out.
      if (pausedBy !== 'user') return { ...progress, pausedBy: undefined };
      const resumed = { ...progress, pausedBy: undefined, state: { ...advanced(state, nowMs), failure: undefined } };
      // The runs that were due before the pause are skipped too, unless every run must happen.
      return state.missed === 'all' ? resumed : { ...resumed, skipUntilMs: nowMs };
    }
    if (action !== 'run') throw new LogError('UNSUPPORTED', `This node cannot ${action} a schedule.`);
    if (finishedMs !== undefined) throw new LogError('INVALID', `Schedule "${name}" has had all its runs.`);
    if (pausedBy !== undefined) throw new LogError('INVALID', `Schedule "${name}" is paused. Resume it first.`);
    if (isRevoked === true) {
      throw new LogError('INVALID', `The tokens of the author of schedule "${name}" were revoked. Store it again.`);
    }
    return { ...progress, state: requested(state, nowMs) };
  }

  async describe({ name, rights }: Request<'describe-schedule'>): Answer<'describe-schedule'> {
    await expectLeading(this.#log);
    const row = this.#rows.get(name);
    return { schedule: row !== undefined && maySee(rights, row) ? await this.#describe(row, rights) : undefined };
  }

  async list({ rights, max, after, prefix = '', topic }: Request<'list-schedules'>): Answer<'list-schedules'> {
    const isWanted = (row: Row): boolean =>
      row.name.startsWith(prefix) && (topic === undefined || row.definition.topic === topic) && maySee(rights, row);
    const { rows, next } = await this.#page(after, max, isWanted);
    const schedules: StoredSchedule[] = [];
    for (const row of rows) schedules.push(await this.#describe(row, rights));
    return { schedules, next };
  }

  async export({ rights, after }: Request<'export-schedules'>): Answer<'export-schedules'> {
    const mayRead = ({ definition }: Row): boolean => rights.admin === true || isCovered(rights.read, definition.topic);
    const { rows, next } = await this.#page(after, PAGE_ROWS_MAX, mayRead);
    const schedules: ExportedSchedule[] = [];
    for (const row of rows) schedules.push(await this.#rows.sliced(() => exported(row)));
    return { schedules, next };
  }

  /** The topic must still be a copy at each write, so that a late request cannot undo runs. */
  async import(request: Import): Answer<'import-schedules'> {
    await this.#confirm();
    const skipped: { name: string; reason: string }[] = [];
    let held = 0;
    const removals = request.removed.map((name) =>
      this.#exclusively(name, async (row) => {
        this.#copy(request);
        if (row?.definition.groupId === request.groupId) await this.#rows.delete(name);
      }),
    );
    const imports = request.imported.map(({ name, data }) =>
      this.#exclusively(name, async (before) => {
        const row = await this.#importOne(request, name, data, before).catch(
          onLogError((error) => {
            if (error.code !== 'INVALID' && error.code !== 'TOO_LARGE') throw error;
            skipped.push({ name, reason: error.message });
            return undefined;
          }),
        );
        if (row?.progress.pausedBy === 'restore') held += 1;
      }),
    );
    for (const result of await Promise.allSettled([...removals, ...imports])) {
      if (result.status === 'rejected') throw result.reason;
    }
    return { skipped, held };
  }

  async #importOne(request: Import, name: string, data: string, before: Row | undefined): Promise<Row> {
    const { groupId, hold, importer } = request;
    const { definition, progress } = await this.#rows.sliced(() =>
      carriedIn(data, this.#rows.newProducerId(), importer),
    );
    const topic = this.#copy(request);
    const other =
      before === undefined || before.definition.groupId === groupId ? undefined : this.#rows.topicOf(before);
    if (other !== undefined && (!isReadOnly(other) || importer !== undefined)) {
      throw new LogError('INVALID', 'A stored schedule of another topic has this name.');
    }
    const isHeld = hold && progress.finishedMs === undefined;
    const pausedBy = progress.pausedBy ?? (isHeld ? 'restore' : undefined);
    const placed = { ...definition, topic: topic.name, groupId };
    return await this.#rows.put(name, placed, () => ({ ...progress, pausedBy }));
  }

  #copy({ groupId }: Import): CatalogTopic {
    const topic = this.#context.host.catalog.topicOfGroup(groupId);
    if (topic !== undefined && mirrorOf(topic) !== undefined) return topic;
    throw new LogError('FORBIDDEN', 'Stored schedules are imported only into a copy, before its promotion.');
  }

  /** The asking node may know a newer catalog, and a change that writes nothing must not come from a deposed leader. */
  async #confirm(): Promise<void> {
    await Promise.all([expectCurrentCatalog(this.#context), expectLeading(this.#log)]);
  }

  async #changing<T>(name: string, change: (row: Row | undefined) => Promise<T>): Promise<T> {
    await this.#confirm();
    return await this.#exclusively(name, change);
  }

  #exclusively<T>(name: string, change: (row: Row | undefined) => Promise<T>): Promise<T> {
    return this.#rows.exclusively(name, async () => {
      const before = this.#rows.table.rows.get(name);
      const result = await change(this.#rows.get(name));
      if (this.#rows.table.rows.get(name) !== before) this.#runner.changed(name);
      return result;
    });
  }

  async #page(after: string | undefined, max: number, isWanted: (row: Row) => boolean): Promise<Page> {
    await expectLeading(this.#log);
    return await runInChunks(findPage(this.#rows, after ?? '', max, isWanted), this.#context.env.timers);
  }

  #describe(row: Row, rights: Rights): Promise<StoredSchedule> {
    return this.#rows.sliced(() => {
      const schedule = describe(row, this.#rows.topicOf(row), this.#context.env.clock.nowMs());
      return isRecordCovered(rights, ['append', 'read'], row.definition)
        ? schedule
        : { ...schedule, record: undefined };
    });
  }

  #topic(groupId: number, name: string): CatalogTopic {
    const topic = this.#context.host.catalog.topicOfGroup(groupId);
    if (topic === undefined) throw topicNotFound(name);
    return topic;
  }
}

function maySee(rights: Rights, { name, definition }: Row): boolean {
  if (rights.admin === true || rights.monitor === true) return true;
  if (!isCovered(rights.names, name)) return false;
  return (
    mayDescribeTopic(rights, definition.topic) || isRecordCovered(rights, ['append', 'read', 'manage'], definition)
  );
}

function mayChange(rights: Rights, { definition }: Row): boolean {
  return isRecordCovered(rights, ['append', 'manage'], definition);
}
