import { afterEach, describe, expect, test, vi } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

const DAY_MS = 24 * 3_600_000;

async function valuesIn(broker: TestBroker, name: string): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of broker.client().topic(name, utf8).subscribe({
    from: 'earliest',
    to: 'tail',
    level: 'linearizable',
  })) {
    values.push(value);
  }
  return values;
}

afterEach(() => vi.useRealTimers());

describe('testBroker()', () => {
  test('stores and returns records', async () => {
    await using broker = await testBroker();
    const client = broker.client();
    await client.admin.createTopic({ name: 't' });
    await client.topic('t', utf8).append({ value: 'v' });
    expect(await valuesIn(broker, 't')).toEqual(['v']);
    expect(broker.url).toBeUndefined();
  });

  test('shares no data with another one', async () => {
    await using one = await testBroker();
    await using other = await testBroker();
    await one.client().admin.createTopic({ name: 't' });
    await expect(valuesIn(other, 't')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  test('removes old records when time advances', async () => {
    await using broker = await testBroker();
    const client = broker.client();
    await client.admin.createTopic({ name: 't', retention: { maxAgeMs: 7 * DAY_MS } });
    const topic = client.topic('t', utf8);
    await topic.append({ value: 'old' });
    await broker.advance(6 * DAY_MS);
    expect(await valuesIn(broker, 't')).toEqual(['old']);
    await topic.append({ value: 'new' });
    await broker.advance(2 * DAY_MS);
    expect(await valuesIn(broker, 't')).toEqual(['new']);
  });

  test('goes on after the leader was killed, and keeps its data over a restart', async () => {
    await using broker = await testBroker({ nodes: 3 });
    const client = broker.client();
    await client.admin.createTopic({ name: 't' });
    const topic = client.topic('t', utf8);
    await topic.append({ value: 'before' });
    const killed = await broker.kill('leader', 't');
    await topic.append({ value: 'after' });
    const [partition] = (await client.admin.describeTopic('t')).partitions;
    expect(partition?.leader).not.toBe(killed);
    await broker.restart();
    await broker.kill('leader', 't');
    expect(await valuesIn(broker, 't')).toEqual(['before', 'after']);
  });

  test('listens for code that connects by itself, and prints where its console is', async () => {
    const print = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    await using broker = await testBroker({ listen: true });
    const { host } = new URL(broker.url as string);
    expect(print.mock.calls).toEqual([[`Look at the test broker in a browser: http://${host}/console/\n`]]);
    print.mockRestore();
    const client = await connect(broker.url as string);
    await client.admin.createTopic({ name: 't' });
    await broker.kill('n1');
    await broker.restart();
    await client.topic('t', utf8).append({ value: 'over a socket' });
    await client.close();
    expect(await valuesIn(broker, 't')).toEqual(['over a socket']);
  });

  test('works with fake timers that are installed before or after its start', async () => {
    vi.useFakeTimers();
    await using broker = await testBroker({ nodes: 3 });
    const client = broker.client();
    await client.admin.createTopic({ name: 't' });
    vi.useRealTimers();
    vi.useFakeTimers({ now: 0 });
    await client.topic('t', utf8).append({ value: 'v' });
    await broker.kill('leader', 't');
    await broker.advance(DAY_MS);
    expect(await valuesIn(broker, 't')).toEqual(['v']);
  });

  test('advances time while a client is busy', { tags: 'slow' }, async () => {
    await using broker = await testBroker();
    const client = broker.client();
    await client.admin.createTopic({ name: 't' });
    const topic = client.topic('t', utf8);
    let isOver = false;
    let count = 0;
    const busy = (async () => {
      for (; !isOver; count++) await topic.append({ value: `${count}` });
    })();
    await broker.advance(DAY_MS);
    await broker.advance(10);
    isOver = true;
    await busy;
    expect(await valuesIn(broker, 't')).toEqual(Array.from({ length: count }, (_, at) => `${at}`));
  });

  test('explains invalid calls', async () => {
    await expect(testBroker({ nodes: 2 as never })).rejects.toThrow('1 or 3 nodes, not 2');
    const broker = await testBroker();
    await expect(broker.advance(Number.NaN)).rejects.toThrow('a number of milliseconds');
    await expect(broker.kill('n9')).rejects.toThrow('There is no node "n9" to kill: this broker has n1.');
    await expect(broker.kill('leader', 'nowhere')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    await broker.kill('leader');
    await expect(broker.kill('leader')).rejects.toThrow('restart() starts them');
    await expect(broker.kill('n1')).rejects.toThrow('killed already');
    await broker.stop();
    expect(() => broker.client()).toThrow('This test broker was stopped.');
  });
});
