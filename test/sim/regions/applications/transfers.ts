/**
 * Transfers with `exactlyOnce`. A switch keeps every promise of the ledger, even if a pipeline keeps running in the
 * source. A restore may repeat outputs but loses none, and a promotion may do both, so a new ledger begins after those.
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
  readonly #bank: Bank;
  readonly #targets: readonly string[];
  /** By target partition, the number of records that were reported to a ledger. */
  readonly #taken = new Map<string, number>();
  /** The saved positions, as last seen in the active region. */
  #positions: ReadonlyMap<number, number> = new Map();
  #fork: Fork | undefined;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#bank = new Bank(NAME, this.#newLedger());
    this.#targets = [this.#bank.topicOf('accounts'), this.#bank.topicOf('receipts')];
    this.topics = [NAME, ...this.#targets].map((name) => ({ name }));
  }

  setUp(it: SimClient): Promise<void> {
    return this.#bank.create(it);
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): NativePipeline => new NativePipeline(client, this.#bank);
    const members = runMembers({ it, slots: ['teller1', 'teller2'], newClient, workOf });
    await repeat(it, 400, () => this.#bank.order(it));
    for (; !it.world.isOver; await it.sleep(100))
      this.#positions = (await positionsIn(it, NAME).catch(none)) ?? this.#positions;
    await members;
  }

  async duringSwitch(it: SimClient, isDemoted: boolean): Promise<void> {
    if (!isDemoted || !this.#context.world.plan.has('forgotten')) return;
    await Promise.all([repeat(it, 60, () => this.#bank.order(it)), new NativePipeline(it, this.#bank).run()]);
  }

  moved(fork: Fork): void {
    this.#fork = fork;
  }

  async check(it: SimClient): Promise<void> {
    const { isDemoted, isRestore, warnings } = this.#fork!;
    const isSwitch = isDemoted !== undefined;
    const lacksTarget = warnings.some((line) => line.includes(`${NAME}-`) && line.includes('has no leader'));
    this.#positions = await positionsIn(it, NAME);
    this.#reportArrivals();
    if (isSwitch || (isRestore === true && !lacksTarget)) this.#reportPositions();
    if (!isSwitch) this.#bank.ledger = this.#newLedger();
  }

  remaining(): string | undefined {
    const inputs = this.#context.lineage.recordsOf(NAME);
    const open = inputs.find(({ partition, offset }) => offset >= (this.#positions.get(partition) ?? 0));
    return open && `${NAME}/${open.partition}@${open.offset} is not committed`;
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
    for (const topic of this.#targets) {
      for (const [partition, { records }] of this.#context.lineage.partitionsOf(topic).entries()) {
        const place = `${topic}/${partition}`;
        arrivals.push(...records.slice(this.#taken.get(place)).map((record) => ({ ...record, place })));
        this.#taken.set(place, records.length);
      }
    }
    for (const arrival of arrivals.sort((a, b) => a.atMs - b.atMs)) this.#bank.ledger.onArrival(arrival);
  }

  #reportPositions(): void {
    for (const [partition, next] of this.#positions) this.#bank.ledger.onPosition(partition, next);
  }
}
