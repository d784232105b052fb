/**
 * Transfers with `exactlyOnce`, in one or two stages. A switch keeps every promise of the ledger, even if a pipeline
 * keeps running in the source. A restore or a promotion may repeat outputs, so a new ledger begins after those. They
 * lose no output, and no position that was saved before the recovery point.
 */
import type { SimClient } from '../../clients/client-world.ts';
import { none } from '../../queues/settling.ts';
import { Bank } from '../../transfers/bank.ts';
import { type Arrival, Ledger } from '../../transfers/ledger.ts';
import { NativePipeline } from '../../transfers/native-pipeline.ts';
import type { TopicRules } from '../lineage.ts';
import {
  type Application,
  type ApplicationContext,
  type Fork,
  type NewClient,
  repeat,
  runMembers,
} from './application.ts';
import { positionsIn } from './billing.ts';

const NAME = 'transfers';

export class Transfers implements Application {
  readonly topics: readonly TopicRules[];
  readonly #context: ApplicationContext;
  readonly #stages: readonly [Stage, ...Stage[]];
  #fork: Fork | undefined;

  constructor(context: ApplicationContext) {
    this.#context = context;
    const first = new Stage(context, NAME);
    const hasSecond = context.world.plan.has('two-stages');
    this.#stages = hasSecond ? [first, new Stage(context, first.bank.topicOf('accounts'))] : [first];
    this.topics = [NAME, ...this.#stages.flatMap(({ targets }) => targets)].map((name) => ({ name }));
  }

  async setUp(it: SimClient): Promise<void> {
    for (const { bank } of this.#stages) await bank.create(it);
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const members = this.#stages.map(({ bank }, at) => {
      const workOf = (client: SimClient): NativePipeline => new NativePipeline(client, bank);
      return runMembers({ it, slots: at === 0 ? ['teller1', 'teller2'] : ['auditor'], newClient, workOf });
    });
    const watch = (): Promise<unknown> => Promise.all(this.#stages.map((stage) => stage.watch(it)));
    await Promise.all([repeat(it, 400, () => this.#stages[0].bank.order(it)), repeat(it, 600, watch)]);
    for (; !it.world.isOver; await it.sleep(100)) await watch();
    await Promise.all(members);
  }

  async duringSwitch(it: SimClient): Promise<void> {
    if (!this.#context.world.plan.has('forgotten')) return;
    const [{ bank }] = this.#stages;
    await Promise.all([repeat(it, 60, () => bank.order(it)), new NativePipeline(it, bank).run()]);
  }

  moved(fork: Fork): void {
    this.#fork = fork;
  }

  async check(it: SimClient): Promise<void> {
    // The check is repeated if a request fails, so no ledger changes before the last request.
    const positions = await Promise.all(this.#stages.map(({ bank }) => positionsIn(it, bank.name)));
    for (const [at, stage] of this.#stages.entries()) stage.check(this.#fork!, positions[at]!);
  }

  remaining(): string | undefined {
    return this.#stages.map((stage) => stage.remaining()).find((work) => work !== undefined);
  }

  checkAtEnd(): void {
    for (const stage of this.#stages) stage.checkAtEnd();
  }
}

/** One group, with its input and its two targets. */
class Stage {
  readonly bank: Bank;
  readonly targets: readonly string[];
  readonly #context: ApplicationContext;
  /** By target partition, the number of records that were reported to a ledger. */
  readonly #taken = new Map<string, number>();
  /** The saved positions, as last seen in the active region. A move rewinds them to its recovery point. */
  #positions: ReadonlyMap<number, number> = new Map();

  constructor(context: ApplicationContext, name: string) {
    this.#context = context;
    this.bank = new Bank(name, this.#newLedger());
    this.targets = [this.bank.topicOf('accounts'), this.bank.topicOf('receipts')];
  }

  async watch(it: SimClient): Promise<void> {
    const seen = await positionsIn(it, this.bank.name).catch(none);
    if (seen === undefined) return;
    const before = this.#positions;
    this.#positions = seen;
    this.#context.world.journal.note(() => {
      this.#positions = before;
    });
  }

  check({ isSwitch }: Fork, positions: ReadonlyMap<number, number>): void {
    const { name } = this.bank;
    for (const [partition, known] of this.#positions) {
      const next = positions.get(partition) ?? 0;
      const what = `${name} is at ${partition}@${next}, and was at ${known} at the recovery point`;
      if (next < known) this.#context.world.anomalies.add('lost-position', what);
    }
    this.#positions = positions;
    this.#reportArrivals();
    this.#reportPositions();
    if (isSwitch !== true) this.bank.ledger = this.#newLedger();
  }

  remaining(): string | undefined {
    const inputs = this.#context.lineage.recordsOf(this.bank.name);
    const open = inputs.find(({ partition, offset }) => offset >= (this.#positions.get(partition) ?? 0));
    return open && `${this.bank.name}/${open.partition}@${open.offset} is not committed`;
  }

  checkAtEnd(): void {
    this.#reportArrivals();
    this.#reportPositions();
  }

  #newLedger(): Ledger {
    return new Ledger((kind, text) => this.#context.world.anomalies.add(kind, text), this.#positions);
  }

  #reportArrivals(): void {
    const arrivals: Arrival[] = [];
    for (const topic of this.targets) {
      for (const [partition, { records }] of this.#context.lineage.partitionsOf(topic).entries()) {
        const place = `${topic}/${partition}`;
        arrivals.push(...records.slice(this.#taken.get(place)).map((record) => ({ ...record, place })));
        this.#taken.set(place, records.length);
      }
    }
    for (const arrival of arrivals.sort((a, b) => a.atMs - b.atMs)) this.bank.ledger.onArrival(arrival);
  }

  #reportPositions(): void {
    for (const [partition, next] of this.#positions) this.bank.ledger.onPosition(partition, next);
  }
}
