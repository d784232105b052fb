/** One process of an application with two schedules: one appends a record, and the other runs a handler. */
import type {
  Schedule,
  ScheduledRecord,
  ScheduledRun,
  ScheduleHandler,
} from '../../../src/client/schedule/schedule.ts';
import { EVERY_MS_MAX } from '../../../src/protocol/schedule/times.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { Work } from '../groups/members.ts';
import { none } from '../queues/settling.ts';
import { fromRange } from '../workloads/ranges.ts';
import { MINUTE_MS } from '../workloads/skip-time.ts';
import type { RunOracle } from './run-oracle.ts';

export const RECORD = { topic: 'invoices', value: 'write the invoices' } as const;

/** The longest `timeoutMs` of a handler that may hang. */
const TIMEOUT_MS = 2 * MINUTE_MS;
/** A run fails permanently only if it is abandoned within this many periods. */
const ABANDON_PERIODS_MAX = 3;

export interface ApplicationParts {
  readonly records: RunOracle;
  readonly handlers: RunOracle;
  /** The share of attempts in which the handler hangs. */
  readonly hangChance: number;
  /** Resolves when the run ends, and with it the handlers that hang. */
  readonly released: Promise<void>;
}

export class Application implements Work {
  readonly #it: SimClient;
  readonly #parts: ApplicationParts;
  readonly #stopping = new AbortController();
  readonly #stopped = new Promise((resolve) => this.#stopping.signal.addEventListener('abort', resolve));

  constructor(it: SimClient, parts: ApplicationParts) {
    this.#it = it;
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { records, handlers } = this.#parts;
    const schedules = await Promise.all([
      this.#open(records, RECORD),
      this.#open(handlers, (run) => this.#handle(run)),
    ]);
    await this.#stopped;
    // Otherwise the client closes while a handler may be running.
    if (this.#it.random.chance(0.5)) await Promise.all(schedules.map((schedule) => schedule?.stop()));
  }

  drain(): void {
    this.#stopping.abort();
  }

  async #open(oracle: RunOracle, run: ScheduledRecord | ScheduleHandler): Promise<Schedule | undefined> {
    const it = this.#it;
    const { name, versions, abandonMsMax } = oracle.timetable;
    const mayHang = this.#parts.hangChance > 0;
    const isLimited = typeof run === 'function' && (mayHang || it.random.chance(0.5));
    const version = it.random.pick(versions);
    const mayAbandon = typeof run === 'function' && version.missed === 'all';
    const options = {
      ...version,
      ...(isLimited && { timeoutMs: fromRange(it.random, 1, mayHang ? TIMEOUT_MS : EVERY_MS_MAX) }),
      ...(mayAbandon && { abandonAfterMs: fromRange(it.random, 0, abandonMsMax) }),
    };
    for (; !this.#stopping.signal.aborted; await it.sleep(100)) {
      it.countOperation();
      const schedule = await it.sdk.schedule(name, options, run).catch(none);
      if (schedule === undefined) continue;
      oracle.defined();
      return schedule;
    }
    return undefined;
  }

  async #handle(run: ScheduledRun): Promise<void> {
    const it = this.#it;
    const { random, world } = it;
    const { handlers, hangChance, released } = this.#parts;
    const mayFail = !world.isHealed;
    const { abandonMsMax, periodMs } = handlers.timetable;
    const mayBeHopeless = mayFail && abandonMsMax <= ABANDON_PERIODS_MAX * periodMs;
    if (mayBeHopeless && !handlers.hasBegun(run.dueMs) && random.chance(0.25)) handlers.hopeless.add(run.dueMs);
    handlers.began(it, run);
    if (mayFail && random.chance(hangChance)) await released;
    // After the faults, the handler must meet even the shortest timeout.
    else if (mayFail) await it.sleep(random.below(random.pick([10, 10, 1_500])));
    const hasFailed = handlers.hopeless.has(run.dueMs) || run.signal.aborted || (mayFail && random.chance(0.2));
    handlers.ended(run, !hasFailed);
    it.count(hasFailed ? 'scheduled run failed' : 'scheduled run done');
    // A handler may also stop for its signal by returning.
    if (hasFailed && !(run.signal.aborted && random.chance(0.5))) throw new Error('the report has failed');
  }
}
