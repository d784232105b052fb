/** The ways to read a subscription, and the options that all subscriptions have. */
import {
  type Client,
  json,
  type LogRecord,
  type StandardSchema,
  type SubscribeOptions,
  type Subscription,
  type Topic,
} from '../../../src/client/index.ts';
import { PARKED, TOPIC } from './topic-model.ts';
import { sleep, someOf, type World } from './world.ts';

export const WAYS = ['records', 'batches', 'readable', 'two loops'] as const;
export type Way = (typeof WAYS)[number];

/** One record or one batch. */
export interface Delivery {
  readonly partition: number;
  readonly offset: number;
  readonly nextOffset: number;
  readonly records: readonly LogRecord<unknown, string>[];
}

/** Returns false to leave the loop. */
export type Handler = (delivery: Delivery) => Promise<boolean>;

type SharedOptions = Pick<SubscribeOptions, 'maxBufferedBytes' | 'onTrimmed' | 'onUndecodable' | 'markers'>;

export function drawShared(world: World): SharedOptions {
  const { random } = world;
  return someOf(world, {
    maxBufferedBytes: 64 * 1024,
    onTrimmed: random.pick(['error', 'earliest', 'earliest'] as const),
    onUndecodable: random.pick(['error', 'skip', { parkIn: PARKED }] as const),
    markers: random.chance(0.8),
  });
}

/** Returns the topic, sometimes with a schema that takes time for some values. */
export function drawTopic({ random }: World, client: Client): Topic<unknown, string> {
  const validate = (value: unknown) => (random.chance(0.05) ? sleep(3).then(() => ({ value })) : { value });
  const schema: StandardSchema<unknown, unknown> = { '~standard': { version: 1, vendor: 'model', validate } };
  return client.topic(TOPIC, random.chance(0.3) ? json(schema) : json());
}

/** The time that a delivery takes. */
export async function work({ random }: World): Promise<void> {
  if (random.chance(0.1)) await sleep(random.pick([1, 1, 10, 10, 50, 300]));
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
    for await (const batch of source.batches()) {
      checkBatch(world, batch);
      if (!(await handle(batch))) break;
    }
  }
}

function checkBatch({ check }: World, { partition, offset, nextOffset, records }: Delivery): void {
  const isInside = records.every((record) => record.offset >= offset && record.offset < nextOffset);
  const what = () => `the batch ${partition}/${offset} to ${nextOffset} has ${records.map((each) => each.offset)}`;
  check(records.length > 0 && isInside, what);
}
