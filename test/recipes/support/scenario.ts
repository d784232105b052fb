/**
 * Runs a recipe on three nodes, interrupts it, and compares its result with the input.
 *
 * The topic starts with the older half of the orders. The newer half arrives while the recipe runs: from the recipe if
 * it is a writer, and otherwise from this file. The disturbances follow the recipe's progress.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, vi } from 'vitest';
import { type Client, json, LogError, type LogRecord } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import type { App, NewOrder, Order, Recipe, Variant } from './recipe.ts';

const KEYS = 8;
const OLDER = 48;
const TOTAL = 2 * OLDER;
/** Readers get the orders after this one only during the interruption, so that some follow each growth. */
const EARLY = 72;
const BURST = 3;
const BURST_MS = 150;
/** Longer than the time limit of a request. */
const OUTAGE_MS = 12_000;
/** Covers a session, an outbox check, and the minute in which a running reader finds added partitions. */
const PATIENCE_MS = 200_000;

const NEVER = new Promise<never>(() => {});

export async function expectPromiseKept(recipe: Recipe, variant: Variant): Promise<void> {
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const broker = await testBroker({ nodes: 3, listen: true });
  const scenario = new Scenario(broker, recipe, variant);
  onTestFinished(async () => {
    await scenario.stop();
    stderr.mockRestore();
  });
  await scenario.run();
  await scenario.check();
}

class Scenario {
  readonly #broker: TestBroker;
  readonly #recipe: Recipe;
  readonly #variant: Variant;
  /** The client of the test itself, which waits out every interruption. */
  readonly #client: Client;
  readonly #input: readonly NewOrder[];
  readonly #disk = new Map<string, unknown>();
  readonly #stored: number[] = [];
  readonly #errors: unknown[] = [];
  /** Aborting one crashes its process. */
  readonly #processes: AbortController[] = [];
  /** The orders up to this id may precede a growth. They take longer, so a reader that does not wait reorders keys. */
  #slowUpTo = OLDER;
  #appended = 0;
  #hasStarted = false;
  #isComplete = false;

  constructor(broker: TestBroker, recipe: Recipe, variant: Variant) {
    this.#broker = broker;
    this.#recipe = recipe;
    this.#variant = variant;
    this.#client = broker.client({ requestTimeoutMs: PATIENCE_MS });
    this.#input = Array.from({ length: TOTAL }, (_, at) => ({
      ...(variant.keys === 'with keys' && { key: `customer ${at % KEYS}` }),
      value: { id: at + 1, total: 1 },
    }));
  }

  async run(): Promise<void> {
    const { survives, processes = 1, skipsOlder, topics } = this.#recipe;
    for (const name of ['orders', 'invoices'] as const) {
      await this.#client.admin.createTopic({ name, partitions: 2, ...topics?.[name] });
    }
    // These clients have cached the partitions from before the growth.
    const clients = Array.from({ length: processes }, () => this.#broker.client());
    for (const client of clients) for (const name of ['orders', 'invoices']) await client.topic(name).tail(0);
    await this.#append(this.#input.slice(0, OLDER - KEYS));
    await this.#growIf('before');
    await this.#append(this.#input.slice(OLDER - KEYS, OLDER));

    for (const client of clients) this.#start(client);
    if (skipsOlder) await this.#until(() => this.#hasStarted, 'the start');
    const early = this.#feed(OLDER, EARLY);
    await this.#untilProgress(0.2);
    await this.#growIf('running');
    await this.#untilProgress(0.4);
    const killing = this.#killNodes();
    if (survives === 'crash') this.#processes[0]!.abort();
    await this.#growIf('interrupted');
    const feeding = early.then(() => this.#feed(EARLY, TOTAL));
    if (survives === 'crash') await sleep(500).then(() => this.#start(this.#broker.client()));
    await killing;
    if (survives === 'crash' && !this.#isRefused) {
      await this.#untilProgress(0.8);
      this.#processes.at(-1)!.abort();
      this.#start(this.#broker.client());
    }
    await feeding;
    if (this.#isRefused) await this.#until(() => this.#errors.length > 0, 'the refusal');
    else await this.#untilProgress(1);
    this.#isComplete = true;
    // A duplicate can come last, when a session or lease of a crashed process has expired.
    await sleep(survives === 'crash' ? 35_000 : 3_000);
  }

  async check(): Promise<void> {
    const { role, delivery, order, refusal } = this.#recipe;
    const errors = this.#errors.map((error) => (LogError.is(error) && error.code === refusal ? refusal : error));
    expect(errors).toEqual(this.#isRefused ? [refusal] : []);
    const log = await this.#readAll(role === 'copier' ? 'invoices' : 'orders');
    const result = role === 'reader' ? this.#stored : log.map(({ value }) => value);
    const expected = this.#input
      .map(({ value }) => value.id)
      .filter((id) => !(this.#recipe.skipsOlder && id <= OLDER))
      .filter((id) => !this.#isRefused || result.includes(id));
    const arrived = delivery === 'once' ? result : [...new Set(result)];
    expect(arrived.toSorted((a, b) => a - b)).toEqual(expected);

    const partitions = new Map(log.map(({ value, partition }) => [value, partition]));
    const laneOf = { key: (id: number) => this.#input[id - 1]!.key, partition: (id: number) => partitions.get(id) };
    for (const kind of order) {
      for (const lane of new Set(expected.map((id) => laneOf[kind](id)))) {
        const isInLane = (id: number): boolean => lane !== undefined && laneOf[kind](id) === lane;
        expect(withoutRewinds(result.filter(isInLane)), `${kind} ${lane}`).toEqual(expected.filter(isInLane));
      }
    }
  }

  async stop(): Promise<void> {
    for (const process of this.#processes) process.abort();
    await this.#broker.stop();
  }

  get #isRefused(): boolean {
    return this.#recipe.refusal !== undefined && ['running', 'interrupted'].includes(this.#variant.growth);
  }

  #start(client: Client): void {
    const process = new AbortController();
    const { signal } = process;
    this.#processes.push(process);
    signal.addEventListener('abort', () => void client.close());
    const pause = (ms: number): Promise<void> => sleep(ms).then(() => (signal.aborted ? NEVER : undefined));
    const app: App = {
      client,
      orders: client.topic('orders', json<Order>()),
      nodes: this.#broker.url!.split(',').map((url) => `http://${new URL(url).host}`),
      signal,
      disk: this.#disk,
      input: () => this.#bursts(OLDER, TOTAL, pause),
      work: (orders) => pause(orders.reduce((ms, { id }) => ms + (id <= this.#slowUpTo ? 80 : 1), 0)),
      store: (orders) => void (signal.aborted || this.#stored.push(...orders.map(({ id }) => id))),
      async handle(orders) {
        for (const order of orders) {
          await app.work([order]);
          app.store([order]);
          await pause(1);
        }
      },
      onStarted: () => {
        this.#hasStarted = true;
      },
    };
    const run = async (): Promise<void> => {
      await this.#recipe.run(app);
      if (this.#recipe.role !== 'writer') await pause(this.#isComplete ? 10_000 : 300).then(run);
    };
    run().catch((error) => signal.aborted || this.#errors.push(error));
  }

  async *#bursts(from: number, to: number, pause: (ms: number) => Promise<void>): AsyncIterable<readonly NewOrder[]> {
    for (let at = from; at < to; at += BURST) {
      await pause(BURST_MS);
      yield this.#input.slice(at, at + BURST);
    }
  }

  async #feed(from: number, to: number): Promise<void> {
    if (this.#recipe.role === 'writer') return;
    for await (const burst of this.#bursts(from, to, (ms) => sleep(ms))) await this.#append(burst);
  }

  async #append(orders: readonly NewOrder[]): Promise<void> {
    for (const order of orders) {
      await this.#client.topic('orders', json<Order>()).append(order);
      this.#appended++;
    }
  }

  async #growIf(growth: Variant['growth']): Promise<void> {
    if (this.#variant.growth !== growth) return;
    this.#slowUpTo = this.#appended;
    await this.#client.admin.setPartitions('orders', 4);
    const isCopied = this.#recipe.role === 'copier' && this.#recipe.topics?.invoices === undefined;
    if (isCopied) await this.#client.admin.setPartitions('invoices', 4);
  }

  async #killNodes(): Promise<void> {
    const { survives } = this.#recipe;
    if (survives === 'nothing') return;
    const first = await this.#broker.kill('leader', 'orders');
    if (survives === 'outage') await this.#broker.kill(first === 'n1' ? 'n2' : 'n1');
    await sleep(survives === 'outage' ? OUTAGE_MS : 1_000);
    await this.#broker.restart();
  }

  /** @param share Of the orders that the recipe has to read or write. */
  async #untilProgress(share: number): Promise<void> {
    const { role, skipsOlder } = this.#recipe;
    const given = role === 'writer' ? OLDER : 0;
    const due = given + share * (skipsOlder || role === 'writer' ? TOTAL - OLDER : TOTAL);
    const count = async (): Promise<number> => {
      if (role === 'reader') return new Set(this.#stored).size;
      const { partitions } = await this.#client.admin.describeTopic(role === 'writer' ? 'orders' : 'invoices');
      return partitions.reduce((sum, { tail = 0 }) => sum + tail, 0);
    };
    await this.#until(async () => (await count()) >= due, `${share * 100}% of the orders`);
  }

  async #until(isDone: () => boolean | Promise<boolean>, what: string): Promise<void> {
    const check = async (): Promise<boolean> => this.#errors.length > 0 || (await isDone());
    await eventually(check, { what, timeoutMs: PATIENCE_MS, pollMs: 100 });
    if (this.#errors.length > 0 && !this.#isRefused) throw this.#errors[0];
  }

  /** Reads the partitions in ascending order, which needs no help to keep the order of keys. Each value is an id. */
  async #readAll(name: string): Promise<LogRecord<number, string>[]> {
    const { idOf = ({ id }: Order) => id } = this.#recipe;
    const topic = this.#client.topic(name, json<never>());
    const records: LogRecord<number, string>[] = [];
    for (const { partition } of (await this.#client.admin.describeTopic(name)).partitions) {
      for await (const record of topic.subscribe({ partitions: [partition], to: 'tail' })) {
        records.push({ ...record, value: idOf(record.value) });
      }
    }
    return records;
  }
}

/** Removes the ids that were delivered again, and all that followed them: a reader must repeat those too. */
function withoutRewinds(ids: readonly number[]): number[] {
  const kept: number[] = [];
  for (const id of ids) {
    if (kept.includes(id)) kept.length = kept.indexOf(id);
    kept.push(id);
  }
  return kept;
}
