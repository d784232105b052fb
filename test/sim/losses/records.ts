/** Creates, fills, reads and moves the topics of a run with forks. Every call is repeated until it succeeds. */
import type { BrokerApi } from '../../../src/api/index.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  type FieldsOf,
  LogError,
} from '../../../src/protocol/index.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { World } from './world.ts';

export interface Place {
  readonly name: string;
  readonly partition: number;
}

export interface Contents {
  readonly earliest: number;
  readonly tail: number;
  /** The values by offset. */
  readonly values: ReadonlyMap<number, string>;
}

/** Turns a refusal that an earlier attempt explains into a result. */
function allowing(code: string): (error: unknown) => object {
  return (error) => {
    if (!LogError.is(error) || error.code !== code) throw error;
    return {};
  };
}

export async function contentsOn(
  api: BrokerApi,
  { name, partition }: Place,
  level: 'any' | 'linearizable',
): Promise<Contents> {
  const where = { topic: { name }, partition, bytesMax: 1024 * 1024, waitMs: 0, level };
  const values = new Map<number, string>();
  for (let read = await api.read({ ...where, start: { kind: 'earliest' } }); ;) {
    for (const batch of read.batches)
      for (const { offset, value } of decodeRecords(batch))
        if (offset >= read.earliest) values.set(offset, `${Buffer.from(value)}`);
    if (read.nextOffset >= read.tail) return { earliest: read.earliest, tail: read.tail, values };
    read = await api.read({ ...where, start: { kind: 'offset', offset: read.nextOffset } });
  }
}

export class Records {
  /** The number of appends. */
  count = 0;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  async create(spec: FieldsOf<'createTopic'>): Promise<void> {
    const what = `the creation of ${spec.name}`;
    await this.#world.ask<object>(what, (api) => api.run('createTopic', spec).catch(allowing('TOPIC_EXISTS')));
  }

  async delete(topic: string, cluster?: SimCluster): Promise<void> {
    const request = (api: BrokerApi): Promise<object> =>
      api.run('deleteTopic', { topic }).catch(allowing('TOPIC_NOT_FOUND'));
    await this.#world.ask(`the deletion of ${topic}`, request, cluster);
  }

  /** Equal values give equal batches. @returns the offset. */
  async append({ name, partition }: Place, text: string, hasKey = false): Promise<number> {
    this.count += 1;
    const producer = { id: this.count.toString(16).padStart(32, 'f'), epoch: this.count, sequence: 0 };
    const value = Buffer.from(text);
    const { baseOffset } = await this.#world.ask(`an append to ${name}`, (api) => {
      const batch = encodeRecordBatch([{ value, ...(hasKey && { key: value }) }], { nowMs: 1, crc32c: crc32cPortable });
      return api.append({ topic: { name }, partition, batch, producer, redirect: false });
    });
    return baseOffset!;
  }

  read(place: Place, cluster?: SimCluster): Promise<Contents> {
    return this.#world.ask(`a read of ${place.name}`, (api) => contentsOn(api, place, 'linearizable'), cluster);
  }

  async replicasOf({ name, partition }: Place): Promise<readonly string[]> {
    const { partitions } = await this.#world.ask(`the replicas of ${name}`, async (api) => {
      const topic = await api.run('describeTopic', { topic: name });
      return topic.partitions[partition]!.move === undefined ? topic : undefined!;
    });
    return partitions[partition]!.replicas;
  }

  /** Moves a replica if some node has none, and waits until the move has ended. */
  async move(place: Place): Promise<void> {
    const world = this.#world;
    const { random, cluster } = world.plan;
    const replicas = await this.replicasOf(place);
    const free = cluster.nodeIds.filter((id) => !replicas.includes(id));
    if (free.length === 0) return;
    const fields = {
      topic: place.name,
      partition: place.partition,
      from: random.pick(replicas),
      to: random.pick(free),
    };
    await world.until(`a move of ${place.name}`, async () => {
      await world.call(fields.to, (api) => api.run('moveReplica', fields));
      return (await this.replicasOf(place)).includes(fields.to) || undefined;
    });
    // The loss of the entry that removed a voter cannot be accepted, and no damage reaches back beyond a snapshot.
    await world.ask('a snapshot', (api) => api.run('takeSnapshot', { topic: place.name, partition: place.partition }));
    // The former node removes its log meanwhile.
    await world.sleep(1_000);
    world.count('moved');
  }
}
