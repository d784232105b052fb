/** Subscriptions and consumer groups: reading a backlog, saving positions, and rebalancing. */
import assert from 'node:assert/strict';
import type { GroupSubscription, Subscription } from '../../src/client/index.ts';
import { connectTo } from '../load.ts';
import { appendBacklog, nearSite, type Path, range, timed, until } from './path.ts';

const TOPIC = 'orders';
const GROUP = 'billing';

type Read = (subscription: Subscription<Uint8Array>, count: number) => Promise<void>;

const byRecord: Read = async (subscription, count) => {
  let next = 0;
  for await (const { offset } of subscription) {
    assert.equal(offset, next++);
    if (next === count) break;
  }
  assert.equal(next, count);
};

const byBatch: Read = async (subscription, count) => {
  let next = 0;
  for await (const { records } of subscription.batches()) {
    for (const { offset } of records) assert.equal(offset, next++);
    if (next === count) break;
  }
  assert.equal(next, count);
};

/** Reads a topic that is larger than the node's cache. In a group, the time includes joining and leaving. */
function backlog(name: string, read: Read, { isInGroup }: { readonly isInGroup: boolean }): Path {
  return {
    name,
    item: 'record',
    async prepare(context) {
      const site = await nearSite(context);
      await site.cluster.createTopic(TOPIC);
      const count = context.scaled(1_000_000);
      await appendBacklog(site, TOPIC, count);
      const topic = site.client.topic(TOPIC);
      let turn = 0;
      const subscribe = (): Subscription<Uint8Array> =>
        isInGroup ? topic.subscribe({ group: `${GROUP}-${turn++}` }) : topic.subscribe({ from: 'earliest' });
      return () => timed(site, count, () => read(subscribe(), count));
    },
  };
}

/** Each call saves the positions of many partitions. */
const saves: Path = {
  name: 'group-save',
  item: 'call',
  async prepare(context) {
    const site = await nearSite(context);
    const partitions = range(context.scaled(100));
    await site.cluster.createTopic(TOPIC, partitions.length);
    const gained = Promise.withResolvers<unknown>();
    const subscription = site.client.topic(TOPIC).subscribe({ group: GROUP, saveMs: false, onGained: gained.resolve });
    await gained.promise;
    const calls = context.scaled(500);
    let position = 0;
    return () =>
      timed(site, calls, async () => {
        for (const _ of range(calls)) {
          position++;
          await subscription.save(new Map(partitions.map((partition) => [partition, position])));
        }
      });
  },
};

/** One consumer joins many others and leaves again. A rebalance ends when every consumer has its share. */
const rebalances: Path = {
  name: 'group-rebalance',
  item: 'rebalance',
  async prepare(context) {
    const site = await nearSite(context);
    const others = context.scaled(99);
    const partitions = 2 * (others + 1);
    await site.cluster.createTopic(TOPIC, partitions);
    const clients = await Promise.all(range(others + 1).map(() => connectTo(context, site.cluster)));
    const owners = new Map<number, number>();
    const join = (consumer: number): GroupSubscription<Uint8Array> => {
      const subscription = clients[consumer]!.topic(TOPIC).subscribe({
        group: GROUP,
        onGained(gained) {
          for (const partition of gained) owners.set(partition, consumer);
        },
      });
      void Array.fromAsync(subscription);
      return subscription;
    };
    const sharedAmong = (consumers: number): Promise<void> =>
      until(`${consumers} consumers to share the partitions`, () => {
        const shares = [...Map.groupBy(owners.values(), (owner) => owner).values()].map(({ length }) => length);
        return (
          owners.size === partitions && shares.length === consumers && Math.max(...shares) - Math.min(...shares) < 2
        );
      });
    const staying = range(others).map(join);
    context.cleanup.defer('the consumers', async () => void (await Promise.all(staying.map((each) => each.close()))));
    await sharedAmong(others);
    return () =>
      timed(site, 2, async () => {
        const newcomer = join(others);
        await sharedAmong(others + 1);
        await newcomer.drain();
        await sharedAmong(others);
      });
  },
};

export const CONSUMER_PATHS: readonly Path[] = [
  backlog('subscribe-records', byRecord, { isInGroup: false }),
  backlog('subscribe-batches', byBatch, { isInGroup: false }),
  backlog('group-records', byRecord, { isInGroup: true }),
  backlog('group-batches', byBatch, { isInGroup: true }),
  saves,
  rebalances,
];
