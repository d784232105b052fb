/** The stock of test/sim/replays gains partitions in either region, and is rebuilt after each move. */
import type { SimClient } from '../../clients/client-world.ts';
import { retry } from '../../clients/operators.ts';
import { STOCK_PARTITIONS_MAX, STOCK_TOPIC, Stock } from '../../replays/stock.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, repeat } from './application.ts';

export class Warehouse implements Application {
  readonly topics: readonly TopicRules[] = [{ name: STOCK_TOPIC }];
  readonly #context: ApplicationContext;
  readonly #stock: Stock;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#stock = new Stock(context.world.anomalies);
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: STOCK_TOPIC });
  }

  async work(it: SimClient): Promise<void> {
    await Promise.all([this.#stock.write(it, () => it.world.isHealed), repeat(it, 600, () => this.#mayGrow(it))]);
  }

  moved(): void {
    const surviving = this.#context.lineage.recordsOf(STOCK_TOPIC).map(({ value }) => Number(value));
    this.#stock.keepOnly(new Set(surviving));
  }

  check(it: SimClient): Promise<void> {
    return this.#stock.rebuildAll(it);
  }

  async #mayGrow(it: SimClient): Promise<void> {
    const partitions = 2 * this.#context.lineage.partitionsOf(STOCK_TOPIC).length;
    if (partitions > STOCK_PARTITIONS_MAX || !it.random.chance(0.2)) return;
    await retry(it, [], () => it.sdk.admin.setPartitions(STOCK_TOPIC, partitions));
  }
}
