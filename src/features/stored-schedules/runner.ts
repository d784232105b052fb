/**
 * Runs the stored schedules while this node leads their table. A schedule is looked at only when it is due, when it is
 * changed, and once after the catalog has changed or the clock has gone back.
 */

import { Background, onLogError } from '../../base/background.ts';
import { backoffMs } from '../../base/backoff.ts';
import { type Chunked, runInChunks } from '../../base/chunks.ts';
import { largestOf, reportLimit, usedFraction } from '../../base/shares.ts';
import type { Context } from '../../broker/feature.ts';
import type { HourlyWarnings } from '../../broker/hourly-warnings.ts';
import type { AccessState, Catalog } from '../../machines/index.ts';
import { type LogError, STORED_SCHEDULES_BYTES_MAX } from '../../protocol/index.ts';
import { AHEAD_MS_MAX, isAhead, RETRY_MS_MAX, RETRY_MS_MIN } from '../../protocol/schedule/index.ts';
import { Agenda, type Turn } from './agenda.ts';
import type { Authors } from './authors.ts';
import type { Row } from './machine/index.ts';
import type { Rows } from './rows.ts';
import { type Outcome, Runs } from './runs.ts';

const ROWS_PER_CHUNK = 2_000;
/** How many due schedules a tick moves into their run queues. */
const ALARMS_PER_TICK = 5_000;
/** The least time between two passes over all schedules, and between two reports of the gauges. */
const PASS_MS = 1_000;
const AHEAD = 'a stored schedule skips its runs, because the clocks were ahead: delete it, and store it again';

export class Runner {
  readonly #context: Context;
  readonly #rows: Rows;
  readonly #runs: Runs;
  readonly #agenda: Agenda;
  readonly #passes: Background;
  readonly #warnings: HourlyWarnings;
  /** The number of retries of each schedule whose attempts have failed since its last run. */
  readonly #retries = new Map<string, number>();
  #seen: { readonly catalog: Catalog; readonly version: number; readonly access: AccessState } | undefined;
  #reportedBytes: number | undefined;
  #nextPassMs = 0;
  /** The latest time that the clock has shown since the last pass began. */
  #latestMs = 0;
  #isEnded = false;

  constructor(context: Context, rows: Rows, authors: Authors, warnings: HourlyWarnings) {
    this.#context = context;
    this.#rows = rows;
    this.#warnings = warnings;
    this.#runs = new Runs(context, rows, authors);
    this.#passes = new Background(context.env.logger, 'the stored schedules were not examined');
    this.#agenda = new Agenda({
      nowMs: () => context.env.clock.nowMs(),
      runQueueOf: (name) => rows.table.rows.get(name)?.definition.groupId ?? 0,
      take: (turn) => rows.exclusively(turn.name, () => this.#take(turn)),
    });
  }

  tick(): void {
    const { env, host, lag } = this.#context;
    // A catalog that is known to be outdated may lack a demotion or a revocation.
    if (lag.isCurrent) this.#agenda.serve(ALARMS_PER_TICK);
    const nowMs = env.clock.monotonicMs();
    const wallMs = env.clock.nowMs();
    this.#latestMs = Math.max(this.#latestMs, wallMs);
    if (nowMs < this.#nextPassMs || this.#passes.isBusy) return;
    const { catalog } = host;
    const isCatalogNew = catalog !== this.#seen?.catalog || catalog.version !== this.#seen.version;
    const needsPass = isCatalogNew || wallMs < this.#latestMs - AHEAD_MS_MAX;
    if (!needsPass && this.#rows.table.bytes === this.#reportedBytes) return;
    this.#nextPassMs = nowMs + PASS_MS;
    this.#report();
    if (!needsPass) return;
    this.#latestMs = wallMs;
    const isAccessNew = catalog.access !== this.#seen?.access;
    this.#seen = { catalog, version: catalog.version, access: catalog.access };
    this.#passes.run(() => runInChunks(this.#pass(isAccessNew), env.timers));
  }

  /** To be called after an operation has written or deleted a row. It ends the back-off. */
  changed(name: string): void {
    this.#retries.delete(name);
    this.#plan(name, { kind: 'continue' });
  }

  end(): void {
    this.#isEnded = true;
    this.#agenda.end();
    this.#context.metrics.set('logdrive_stored_schedules', 0);
    reportLimit(this.#context.metrics, 'STORED_SCHEDULES_BYTES_MAX', 0);
  }

  /** @param isAccessNew Schedules that are backing off are retried too. */
  *#pass(isAccessNew: boolean): Chunked<void> {
    let count = 0;
    for (const row of this.#rows.table.rows.values()) {
      const mustWait = this.#retries.has(row.name) && !isAccessNew && !this.#rows.isOrphaned(row);
      if (!mustWait) this.#agenda.wakeAt(row.name, this.#runs.wakeMsOf(row));
      this.#warnIfAhead(row);
      if (++count % ROWS_PER_CHUNK === 0) yield;
      if (this.#isEnded) return;
    }
  }

  #warnIfAhead({ name, progress: { state } }: Row): void {
    if (!isAhead(state, this.#context.env.clock.nowMs())) return;
    this.#warnings.warn({ schedule: name }, AHEAD, { untilMs: state.afterMs });
  }

  async #take({ name, joinedMs }: Turn): Promise<void> {
    const row = this.#rows.table.rows.get(name);
    if (row === undefined || this.#isEnded) return;
    const failed = (error: LogError): Outcome => {
      if (error.code !== 'NOT_LEADER' && !this.#retries.has(name)) {
        this.#context.env.logger.warn({ schedule: name, err: error }, 'a stored schedule cannot advance; retrying');
      }
      return { kind: 'failed', nextRunMs: Number.POSITIVE_INFINITY };
    };
    this.#plan(name, await this.#runs.step(row, joinedMs).catch(onLogError(failed)));
  }

  #plan(name: string, outcome: Outcome): void {
    const row = this.#rows.table.rows.get(name);
    const nowMs = this.#context.env.clock.nowMs();
    if (row === undefined) {
      this.#retries.delete(name);
      this.#agenda.forget(name);
    } else if (outcome.kind === 'continue') {
      const wakeMs = outcome.wakeMs ?? this.#runs.wakeMsOf(row);
      // The fence between two attempts must not reset their back-off.
      if (wakeMs > nowMs || row.progress.state.failure === undefined) this.#retries.delete(name);
      this.#agenda.wakeAt(name, wakeMs);
    } else {
      const retries = this.#retries.get(name) ?? 0;
      this.#retries.set(name, retries + 1);
      const delayMs = backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, retries);
      const { kind, nextRunMs } = outcome;
      this.#agenda.wakeAt(name, kind === 'refused' ? nextRunMs : Math.min(nextRunMs, nowMs + delayMs));
    }
  }

  #report(): void {
    const { metrics } = this.#context;
    const { rows, bytes, bytesByAuthor } = this.#rows.table;
    this.#reportedBytes = bytes;
    metrics.set('logdrive_stored_schedules', rows.size);
    const fraction = usedFraction(largestOf(bytesByAuthor.values()), bytes, STORED_SCHEDULES_BYTES_MAX);
    reportLimit(metrics, 'STORED_SCHEDULES_BYTES_MAX', fraction);
  }
}
