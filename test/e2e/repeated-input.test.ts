/** Input that is repeated after a crash, with other batch borders, through the SDK and over HTTP. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { LiveCluster } from './support/live-cluster.ts';

let cluster: LiveCluster;
let client: Client;

beforeAll(async () => {
  cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
  client = await connect(cluster.urls);
});

afterAll(async () => {
  await client.close();
  await cluster.stop();
});

async function valuesOf(topic: string): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of client.topic(topic, utf8).subscribe({ to: 'tail' })) values.push(value);
  return values;
}

describe('input that is repeated', () => {
  test('from a producer is in the log once, and the acks show the duplicates', async () => {
    await client.admin.createTopic({ name: 'jobs' });
    const input = Array.from({ length: 1_000 }, (_, at) => `v${at}`);
    const run = async (count: number, maxBatchRecords: number) => {
      const producer = client.topic('jobs', utf8).producer({ id: 'job', epoch: 3, replay: true, maxBatchRecords });
      const acks = await Promise.all(input.slice(0, count).map((value) => producer.send({ value })));
      await producer.close();
      return acks;
    };
    await run(700, 7);
    const acks = await run(1_000, 11);
    expect(await valuesOf('jobs')).toEqual(input);
    expect(acks.map(({ duplicate }) => duplicate)).toEqual(input.map((_, at) => at < 700));
    expect(acks.slice(700).map(({ offset }) => offset)).toEqual(input.slice(700).map((_, at) => 700 + at));
  });

  test('over HTTP is in the log once, and the response has the number of duplicates', async () => {
    await client.admin.createTopic({ name: 'lines' });
    const post = async (from: number, to: number): Promise<unknown> => {
      const records = Array.from({ length: to - from }, (_, at) => ({ value: `v${from + at}` }));
      const response = await fetch(`${cluster.httpUrl('n1')}/v1/topics/lines/records`, {
        method: 'POST',
        headers: {
          'content-type': 'application/json',
          'producer-id': 'lines',
          'producer-epoch': '0',
          'producer-seq': `${from}`,
        },
        body: JSON.stringify({ records }),
      });
      return response.json();
    };
    expect(await post(0, 5)).toMatchObject({ offset: 0, duplicate: false });
    const answer = await post(3, 8);
    expect(answer).toMatchObject({ offset: 3, lastOffset: 7, count: 5, duplicate: false, duplicates: 2 });
    expect(await post(1, 4)).toMatchObject({ offset: 1, lastOffset: 3, duplicate: true });
    expect(await valuesOf('lines')).toEqual(Array.from({ length: 8 }, (_, at) => `v${at}`));
  });
});
