// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { createClient } from '../../src/client/client.ts';
import { nodePlatform } from '../../src/client/connection/platform-node.ts';
import { utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

test.each([
  [0, 0],
  [5, 0],
  [-60, 0],
  [60, 1],
])('a cluster whose clock is %i minutes ahead causes %i warnings', async (minutes, count) => {
  const broker = await testBroker({ listen: true });
  const warnings: string[] = [];
  const clock = { ...nodePlatform.clock, nowMs: () => Date.now() - minutes * 60_000 };
  const client = createClient({ ...nodePlatform, clock, warn: (line) => void warnings.push(line) }, [broker.url!], {});
  onTestFinished(() => client.close().then(() => broker.stop()));
  await client.admin.createTopic({ name: 'orders' });
  for (const value of ['a', 'b']) await client.topic('orders', utf8).append({ value });
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining('topic "orders" are over ten minutes ahead')));
});
