/** Conditions in tests of applications: fake timers, and a blocked event loop. */
import { afterEach, expect, test, vi } from 'vitest';
import { connect, createBroker, utf8 } from '../../src/index.ts';

afterEach(() => void vi.useRealTimers());

test('a client and an embedded broker work with fake timers', async () => {
  await using broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  await broker.ready();
  vi.useFakeTimers({ now: 5_000 });
  await using client = await connect(broker.url!);
  await client.admin.ensureTopic({ name: 'orders' });
  const topic = client.topic('orders', utf8);
  await topic.append({ value: 'a' });
  const [record] = (await topic.read()).records;
  // The date is the one that the test gave.
  expect(record).toMatchObject({ value: 'a', timestamp: 5_000 });
  const next = topic.subscribe({ from: 'latest' })[Symbol.asyncIterator]().next();
  await topic.producer().send({ value: 'b' });
  expect((await next).value).toMatchObject({ value: 'b' });
});

test('connect() succeeds although the process stalls for longer than its time limit', { tags: 'slow' }, async () => {
  await using broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  await broker.ready();
  const connecting = connect(broker.url!, { connectTimeoutMs: 400 });
  const untilMs = performance.now() + 600;
  while (performance.now() < untilMs);
  await (await connecting).close();
});
