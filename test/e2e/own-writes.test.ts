/** caughtUp() includes the appends of its client, whichever replica serves the subscription. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { connect, json, type Subscription, type Topic } from '../../src/client/index.ts';
import { LiveCluster } from './support/live-cluster.ts';

const WRITES: Record<string, (topic: Topic<number, string>, value: number) => Promise<unknown>> = {
  append: (topic, value) => topic.append({ value }),
  job: (topic, value) => topic.enqueue({ value, priority: 1 }),
  'list with a taken name': (topic, value) =>
    topic.enqueue([
      { value, name: `${value}` },
      { value, name: 'taken' },
    ]),
  'delayed record': (topic, value) => topic.appendLater({ value }, { afterMs: 3_600_000 }),
};

/** The offset after the last record that the loop of each subscription has seen. */
const seen = new WeakMap<object, number>();

function follow<S extends Subscription<number, string>>(subscription: S): S {
  void (async () => {
    for await (const { offset } of subscription) seen.set(subscription, offset + 1);
  })().catch(() => undefined);
  return subscription;
}

test.each(Object.keys(WRITES))(
  'after each %s, a reader on any node is caught up exactly at the tail',
  async (write) => {
    const cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'memory' });
    onTestFinished(() => cluster.stop());
    await cluster.node('n1').client().queue('prices');
    let value = 0;
    for (const servers of [...cluster.urls, ...Array(5).fill(cluster.urls)]) {
      const client = await connect(servers, { discover: false });
      const topic = client.topic('prices', json<number>());
      const readers = [follow(topic.subscribe()), follow(topic.subscribe({ group: `g${value}` }))];
      for (let round = 0; round < 4; round++) {
        await WRITES[write]!(topic, value++);
        const positions = await Promise.all(
          [...readers, follow(topic.subscribe())].map((reader) => reader.caughtUp().then(() => seen.get(reader) ?? 0)),
        );
        const { offset } = await topic.tail();
        expect(positions).toEqual([offset, offset, offset]);
      }
      await client.close();
    }
  },
);
