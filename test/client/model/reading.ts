/** The ways to read a subscription, and the options that all subscriptions have. */
import {
  type BatchOptions,
  type Client,
  json,
  type LogRecord,
  type StandardSchema,
  type SubscribeOptions,
  type Subscription,
  type Topic,
} from '../../../src/client/index.ts';
import { parseCursor } from '../../../src/protocol/index.ts';
import { PARKED, TOPIC } from './topic-model.ts';
import { sleep, someOf, type World } from './world.ts';

export const WAYS = ['records', 'batches', 'sized batches', 'readable', 'two loops'] as const;
export type Way = (typeof WAYS)[number];

/** One record or one batch. */
export interface Delivery {
  readonly partition: number;
  readonly offset: number;
  readonly nextOffset: number;
  /** Only a batch has it. */
  readonly cursor?: string;
  readonly records: readonly LogRecord<unknown, string>[];
}

/** Returns false to leave the loop. */
export type Handler = (delivery: Delivery) => Promise<boolean>;

type SharedOptions = Pick<
  SubscribeOptions,
  'maxBufferedBytes' | 'onTrimmed' | 'onMissedDeletions' | 'onUndecodable' | 'markers' | 'keepKeyOrder'
>;

export function drawShared(world: World): SharedOptions {
  const { random } = world;
  const drawn = someOf(world, {
    maxBufferedBytes: 64 * 1024,
    onTrimmed: random.pick(['error', 'earliest', 'earliest'] as const),
    onUndecodable: random.pick(['error', 'skip', { parkIn: PARKED }] as const),
    markers: random.chance(0.8),
    keepKeyOrder: random.chance(0.5),
  });
  // With 'warn', the model would not notice a trim or marker that is taken for a missed deletion.
  return { ...drawn, onMissedDeletions: 'error' };
}

/** Returns the topic, sometimes with a schema that takes time for some values. */
export function drawTopic({ random }: World, client: Client): Topic<unknown, string> {
  const validate = (value: unknown) => (random.chance(0.05) ? sleep(3).then(() => ({ value })) : { value });
  const schema: StandardSchema<unknown, unknown> = { '~standard': { version: 1, vendor: 'model', validate } };
  return client.topic(TOPIC, random.chance(0.3) ? json(schema) : json());
}

/** The pauses that an application has asked for. */
export class Pauses {
  readonly partitions: Set<number> = new Set();
  #isAll = false;

  has(partition: number): boolean {
    return this.#isAll || this.partitions.has(partition);
  }

  /** Pauses or resumes one partition, or all. Returns what it has done. */
  toggle(source: Subscription<unknown, string>, partition: number | undefined): string {
    const isPaused = partition === undefined ? this.#isAll : this.partitions.has(partition);
    if (isPaused) return this.resume(source, partition);
    source.pause(partition);
    if (partition === undefined) this.#isAll = true;
    else this.partitions.add(partition);
    return `pauses ${partition ?? 'all'}`;
  }

  resume(source: Subscription<unknown, string>, partition?: number): string {
    source.resume(partition);
    if (partition !== undefined) this.partitions.delete(partition);
    else {
      this.#isAll = false;
      this.partitions.clear();
    }
    return `resumes ${partition ?? 'all'}`;
  }
}

/** Returns the work of a delivery. A slow application has a backlog in its buffer when it is disturbed. */
export function drawWork({ random }: World): () => Promise<void> {
  let slowDeliveries = random.pick([0, 0, 20]);
  return async () => {
    if (slowDeliveries-- > 0) await sleep(100);
    else if (random.chance(0.1)) await sleep(random.pick([1, 1, 10, 10, 50, 300]));
  };
}

export async function read(
  world: World,
  source: Subscription<unknown, string>,
  way: Way,
  handle: Handler,
): Promise<void> {
  const loop = async (records: AsyncIterable<LogRecord<unknown, string>>): Promise<void> => {
    for await (const record of records) {
      const { partition, offset } = record;
      if (!(await handle({ partition, offset, nextOffset: offset + 1, records: [record] }))) break;
    }
  };
  if (way === 'records') await loop(source);
  else if (way === 'readable') await loop(source.readable);
  else if (way === 'two loops') {
    const ends = await Promise.allSettled([loop(source), loop(source)]);
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
  } else {
    const size = way === 'batches' ? undefined : world.drawn('batches', drawSize(world));
    for await (const batch of source.batches(size)) {
      checkBatch(world, batch, size?.maxRecords);
      if (!(await handle(batch))) break;
    }
  }
}

export function drawSize(world: World): BatchOptions {
  const { random } = world;
  return someOf(world, { maxRecords: random.pick([1, 3, 50, 100_000]), waitMs: random.pick([0, 20, 400]) });
}

export function checkBatch({ check }: World, batch: Delivery, maxRecords: number = Number.POSITIVE_INFINITY): void {
  const { partition, offset, nextOffset, records } = batch;
  const isInside = records.every((record) => record.offset >= offset && record.offset < nextOffset);
  const what = () => `the batch ${partition}/${offset} to ${nextOffset} has ${records.map((each) => each.offset)}`;
  check(records.length > 0 && records.length <= maxRecords && isInside, what);
  const parts = [...parseCursor(batch.cursor)].map(([each, part]) => `${each}/${part.offset}`);
  check(`${parts}` === `${partition}/${nextOffset}`, () => `${what()}, and the cursor ${batch.cursor}`);
}
