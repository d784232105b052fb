/**
 * Producers with an id import their input, die, and replay it in the same epoch, while partitions are added. Each
 * process batches the input differently, and ends at its first failure. Later, a process sends new input in that epoch.
 *
 * - Every acknowledged record is stored, and no record is stored twice.
 * - A replay is refused only if partitions may have been added during its import.
 */
import { json } from '../../../src/client/records/codec.ts';
import type { NewRecord } from '../../../src/client/records/record.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { failure, orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from './workload.ts';

const TOPIC = 'imports';
const KINDS = ['keyless', 'keyed', 'explicit', 'mixed'] as const;
const RECORDS = 24;
/** A process that lives this long has finished on a healthy cluster. */
const FINISH_MS = 20_000;

interface Import {
  readonly id: string;
  readonly kind: (typeof KINDS)[number];
  readonly input: readonly NewRecord<string, string>[];
  /** The value of `#settledGrowths` when the first process started. */
  readonly settledGrowths: number;
  readonly acked: Set<string>;
  processes: number;
  state: 'open' | 'done' | 'refused';
}

export const IMPORTS: Workload = {
  name: 'imports',
  chance: 0.04,
  create: (context) => {
    const imports = new Imports(context);
    return {
      prepare: (it) => imports.prepare(it),
      run: (it) => imports.run(it),
      conclude: (it) => imports.conclude(it),
    };
  },
};

function isFenced(error: unknown): error is LogError {
  return LogError.is(error) && error.code === 'PRODUCER_FENCED';
}

class Imports {
  readonly #context: WorkloadContext;
  readonly #firstCount: number;
  readonly #imports: Import[] = [];
  #count: number;
  #requestedGrowths = 0;
  /** The growths that every node knew of. During the faults, a node can miss one for any time. */
  #settledGrowths = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#firstCount = context.random.pick([1, 2, 3]);
    this.#count = this.#firstCount;
  }

  prepare(it: SimClient): Promise<void> {
    return retry(it, [], () => it.sdk.admin.ensureTopic({ name: TOPIC, partitions: this.#count }));
  }

  async run(it: SimClient): Promise<void> {
    const importing = [0, 1].map(async () => {
      while (!it.world.isOver) {
        const one = this.#begin(it, it.random.pick(KINDS));
        while (one.state === 'open' && !it.world.isOver) await this.#runProcess(it, one, it.random.below(1_200));
        if (one.state === 'done') await this.#reuseEpoch(it, one);
      }
    });
    for (let left = it.random.below(3); left > 0; left--) {
      await it.sleep(it.random.below(3_000));
      await this.#grow(it);
    }
    await Promise.all(importing);
  }

  /** Few imports get through the faults, so each kind is also replayed across a growth, and after it. */
  async conclude(it: SimClient): Promise<void> {
    for (const grows of [true, false]) {
      this.#settledGrowths = this.#requestedGrowths;
      await Promise.all(KINDS.map((kind) => this.#runProcess(it, this.#begin(it, kind), it.random.below(600))));
      if (grows) await this.#grow(it);
      for (const one of this.#imports) while (one.state === 'open') await this.#runProcess(it, one, FINISH_MS);
    }
    const finished = this.#imports.findLast(({ state }) => state === 'done');
    if (finished !== undefined) await this.#reuseEpoch(it, finished);
    this.#check(await this.#stored(it));
  }

  async #grow(it: SimClient): Promise<void> {
    this.#requestedGrowths++;
    this.#count += it.random.pick([1, 2]);
    await retry(it, [], () => it.sdk.admin.setPartitions(TOPIC, this.#count, { anyOrder: true }));
  }

  #begin({ random }: SimClient, kind: Import['kind']): Import {
    const id = `import-${this.#imports.length}`;
    const input = Array.from({ length: RECORDS }, (_, at) => {
      const own = kind === 'mixed' ? random.pick(KINDS) : kind;
      const key = own === 'keyed' && { key: `customer ${random.below(8)}` };
      const partition = own === 'explicit' && { partition: random.below(this.#firstCount) };
      return { value: `${id}/${at}`, ...key, ...partition };
    });
    const progress = { acked: new Set<string>(), processes: 0, state: 'open' } as const;
    const one = { id, kind, input, settledGrowths: this.#settledGrowths, ...progress };
    this.#imports.push(one);
    return one;
  }

  /** Starts a process that sends the whole input, and kills it when it has ended, or after `lifeMs`. */
  async #runProcess(it: SimClient, one: Import, lifeMs: number): Promise<void> {
    const client = this.#context.newClient(`${one.id}-${++one.processes}`);
    let hasEnded = false;
    this.#send(client, one).then(() => {
      hasEnded = true;
    }, this.#context.fail);
    await it.waitFor(() => hasEnded, lifeMs);
    client.process.end();
    client.world.cluster.clients.processOver(client.process);
  }

  async #send(it: SimClient, one: Import): Promise<void> {
    const options = { id: one.id, epoch: 1, replay: one.processes > 1, maxBatchRecords: it.random.pick([1, 3, 100]) };
    const producer = it.sdk.topic(TOPIC, json<string>()).producer(options);
    const sends: Promise<void>[] = [];
    let hasFailed = false;
    for (const record of one.input) {
      if (hasFailed) break;
      it.countOperation();
      const sent = producer.send(record).then(
        ({ duplicate }) => {
          one.acked.add(record.value);
          if (duplicate && one.processes > 1) it.count('replayed record skipped');
        },
        (error: unknown) => {
          hasFailed = true;
          this.#onFailure(it, one, error);
        },
      );
      sends.push(sent.catch(this.#context.fail));
      if (it.random.chance(0.3)) await it.sleep(it.random.below(150));
    }
    await Promise.all(sends);
    if (!hasFailed) one.state = 'done';
  }

  /** Sends a new record in the epoch of a finished import, as a program does that forgets to raise its epoch. */
  async #reuseEpoch(it: SimClient, { id, acked }: Import): Promise<void> {
    const producer = it.sdk.topic(TOPIC, json<string>()).producer({ id, epoch: 1 });
    const value = `${id}/new`;
    await producer.send({ value }).then(
      () => acked.add(value),
      (error: unknown) => (isFenced(error) ? it.count('used epoch refused') : failure(error)),
    );
    await orUndefined(producer.close());
  }

  #onFailure(it: SimClient, one: Import, error: unknown): void {
    failure(error);
    if (!isFenced(error)) return;
    const mayHaveMoved = one.kind !== 'explicit' && this.#requestedGrowths > one.settledGrowths;
    if (one.processes === 1 || !mayHaveMoved) {
      throw new Violation(`process ${one.processes} of the ${one.kind} ${one.id} was refused: ${error.message}`);
    }
    if (one.state === 'open') it.count('replay refused');
    one.state = 'refused';
  }

  /** Returns the places of each value. */
  async #stored(it: SimClient): Promise<ReadonlyMap<string, readonly string[]>> {
    const places = new Map<string, readonly string[]>();
    const records = it.sdk.topic(TOPIC, json<string>()).subscribe({ to: 'tail' });
    for await (const { value, partition, offset } of records) {
      places.set(value, [...(places.get(value) ?? []), `${partition}/${offset}`]);
    }
    return places;
  }

  #check(stored: ReadonlyMap<string, readonly string[]>): void {
    for (const { kind, input, acked } of this.#imports) {
      const lost = [...acked].find((value) => !stored.has(value));
      if (lost !== undefined)
        throw new Violation(`record ${lost} of a ${kind} import was acknowledged, but is not stored`);
      for (const { value } of input) {
        const places = stored.get(value) ?? [];
        if (places.length > 1) {
          throw new Violation(`record ${value} of a ${kind} import is stored at ${places.join(' and ')}`);
        }
      }
    }
  }
}
