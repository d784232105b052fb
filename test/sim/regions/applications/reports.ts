/** Two schedules (P24), with the processes and the oracles of the `schedules` workload. */
import type { SimClient } from '../../clients/client-world.ts';
import { listOf, none, untilOver } from '../../queues/settling.ts';
import { RECORD, Application as Scheduler } from '../../schedules/application.ts';
import { FastClock } from '../../schedules/fast-clock.ts';
import { RunOracle } from '../../schedules/run-oracle.ts';
import { timetableOf } from '../../schedules/timetable.ts';
import type { Committed } from '../committed-records.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type Fork, type NewClient, repeat } from './application.ts';

export class Reports implements Application {
  readonly topics: readonly TopicRules[] = [{ name: RECORD.topic }];
  readonly #context: ApplicationContext;
  readonly #clock: FastClock;
  readonly #records: RunOracle;
  readonly #handlers: RunOracle;
  /** The last run that each schedule has listed. */
  readonly #listedMs = new Map<RunOracle, number>();
  /** The oracle has seen the records below this offset. */
  #seen = 0;

  constructor(context: ApplicationContext) {
    const { world, random } = context;
    this.#context = context;
    this.#clock = new FastClock(world.scheduler);
    const fail = (error: unknown): void => world.anomalies.add('broken-schedule', (error as Error).message);
    this.#records = new RunOracle(timetableOf('invoices', random), this.#clock, fail);
    this.#handlers = new RunOracle(timetableOf('report', random), this.#clock, fail);
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: RECORD.topic });
  }

  isReady(): boolean {
    return this.#records.isDefined && this.#handlers.isDefined;
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const client = newClient('scheduler', this.#clock.platform);
    const parts = { records: this.#records, handlers: this.#handlers, hangChance: 0, released: Promise.resolve() };
    const scheduler = new Scheduler(client, parts);
    const running = scheduler.run();
    await repeat(it, 600, () => this.#watch(it));
    await untilOver(it);
    scheduler.drain();
    await running;
    await client.sdk.close();
    await this.#watch(it);
  }

  moved({ lost }: Fork): void {
    const kept = this.#context.lineage.recordsOf(RECORD.topic);
    this.#see([...kept, ...lost(RECORD.topic)]);
    this.#seen = this.#context.lineage.partitionsOf(RECORD.topic)[0]!.tail;
    for (const oracle of [this.#records, this.#handlers]) oracle.rewind(this.#listedMs.get(oracle) ?? 0);
  }

  async check({ sdk }: SimClient): Promise<void> {
    const infos = await listOf(sdk.schedules());
    for (const oracle of [this.#records, this.#handlers]) {
      const { name } = oracle.timetable;
      const info = infos.find((each) => each.name === name);
      if (info === undefined || (info.lastMs ?? 0) < (this.#listedMs.get(oracle) ?? 0))
        this.#context.world.anomalies.add('lost-schedule', `${name} has gone back to ${JSON.stringify(info)}`);
    }
  }

  remaining(): string | undefined {
    const clock = this.#clock;
    this.#see(this.#context.lineage.recordsOf(RECORD.topic));
    const owed = this.#records.owed() ?? this.#handlers.owed();
    // A run that fails permanently is abandoned only as time passes.
    const skipMs = owed !== undefined && this.#handlers.takeHopelessFailure() ? this.#handlers.timetable.periodMs : 0;
    clock.slowDownAt(clock.nowMs() + skipMs);
    return owed;
  }

  /** The producer epoch of a scheduled record is the time of its run in seconds. */
  #see(records: readonly Committed[]): void {
    for (const { offset, producerEpoch } of records) {
      if (offset < this.#seen) continue;
      this.#seen = offset + 1;
      this.#records.appended(producerEpoch! * 1_000, offset);
    }
  }

  async #watch({ sdk }: SimClient): Promise<void> {
    for (const { name, lastMs = 0 } of (await listOf(sdk.schedules()).catch(none)) ?? []) {
      const oracle = name === this.#records.timetable.name ? this.#records : this.#handlers;
      const before = this.#listedMs.get(oracle) ?? 0;
      if (lastMs <= before) continue;
      oracle.listed(lastMs);
      this.#listedMs.set(oracle, lastMs);
      this.#context.world.journal.note(() => this.#listedMs.set(oracle, before));
    }
  }
}
