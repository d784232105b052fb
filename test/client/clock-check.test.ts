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
  for (const name of ['orders', 'mails']) {
    await client.admin.createTopic({ name });
    await client.topic(name, utf8).append({ value: 'a' });
  }
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining('are over ten minutes ahead')));
});
