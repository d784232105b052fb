/** docs/examples/exactly-once.mjs: each input has one output, despite crashes and concurrent processes. */
import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { json, type Stream } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const EXAMPLE = resolve('docs/examples/exactly-once.mjs');
const IDS = Array.from({ length: 450 }, (_, id) => id);

async function resultsOf(output: Stream<{ readonly result: unknown }>): Promise<unknown[]> {
  return (await output.fold<unknown[]>((all, { result }) => [...all, result], [], { complete: false })).state;
}

test('resumes after a crash, and stores one result when several processes compete', async () => {
  const { transformPartition } = await import(EXAMPLE);
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'in' });
  await client.admin.createTopic({ name: 'out', streams: true });
  await client.topic('in', json()).appendBatch(IDS.map((value) => ({ value })));
  const run = (transform: (id: number) => number): Promise<void> => {
    const own = broker.client();
    return transformPartition(own.topic('in', json()), 0, own.topic('out', json()).stream('0'), transform);
  };
  const output = client.topic('out', json<{ result: unknown }>()).stream('0');

  const crashing = run((id) => {
    if (id === 150) throw new Error('crash');
    return id;
  });
  await expect(crashing).rejects.toThrow('crash');
  expect(await resultsOf(output)).toEqual(IDS.slice(0, 100));

  const transformed: number[] = [];
  const counting = (id: number): number => {
    transformed.push(id);
    return id;
  };
  await Promise.all([run(counting), run(counting), run(counting)]);
  expect(transformed.length, 'the processes competed').toBeGreaterThan(IDS.length - 100);
  expect(await resultsOf(output)).toEqual(IDS);
});

test('stops if its input is another log', async () => {
  const { transformPartition } = await import(EXAMPLE);
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'out', streams: true });
  const output = client.topic('out', json<{ result: unknown }>()).stream('0');
  async function transformNew(values: readonly number[]): Promise<void> {
    await client.admin.createTopic({ name: 'in' });
    await client.topic('in', json()).appendBatch(values.map((value) => ({ value })));
    await transformPartition(client.topic('in', json()), 0, output, (id: number) => id);
  }
  await transformNew([1]);
  await client.admin.deleteTopic('in');
  await expect(transformNew([2, 3])).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  expect(await resultsOf(output)).toEqual([1]);
});

test('runs as a program, and a second run appends nothing', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 2 });
  for (const id of [0, 1]) await client.topic('orders', json()).append({ value: { id, total: 5 }, partition: id });
  const env = { ...process.env, LOGDRIVE_SERVER: broker.url };
  for (let run = 0; run < 2; run++) await promisify(execFile)(process.execPath, [EXAMPLE], { env });
  for (const id of [0, 1]) {
    const invoices = client.topic('invoices', json<{ result: unknown }>()).stream(`orders/${id}`);
    expect(await resultsOf(invoices)).toEqual([{ order: id, due: 5 }]);
  }
});
