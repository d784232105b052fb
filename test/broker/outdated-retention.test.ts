/** A node leads a partition while its catalog still shows a retention that has been extended. */
import { afterEach, expect, test } from 'vitest';
import { appendTo, recordsOf, textOf } from '../features/queues/dead-letters/support/queue-cluster.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';

afterEach(crashAll);

const DAY_MS = 86_400_000;

test.each([
  ['maxAgeMs', 10_000, 15_000],
  ['streamIdleMs', 60_000, 125_000],
])('a leader removes nothing by an outdated %s', { tags: 'slow' }, async (limit, shortMs, cutOffMs) => {
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [current, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const run = (name: string, fields: Record<string, unknown>): Promise<object> =>
    cluster.wait(cluster.broker(current).run(name, fields));
  await run('createTopic', { name: 'chats', streams: limit === 'streamIdleMs', retention: { [limit]: shortMs } });
  await appendTo(cluster, 'chats', [{ key: Buffer.from('ann'), value: Buffer.from('hello') }]);
  await run('transferLeader', { topic: 'chats', partition: 0, to: lagging });
  cluster.disconnect(lagging, catalogLeader);
  await run('setRetention', { topic: 'chats', [limit]: DAY_MS });
  await cluster.time.advance(cutOffMs);
  cluster.connect(lagging, catalogLeader);
  await cluster.time.advance(3_000);
  expect((await recordsOf(cluster, 'chats')).map(textOf)).toEqual(['hello']);
});
