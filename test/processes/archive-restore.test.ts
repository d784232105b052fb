/** Three real nodes lose their disks, and a new cluster gets their topic from SeaweedFS alone. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { type Seaweed, startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { Running, runProgram } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const PARTITIONS = 12;
const RECORDS = 12_000;
const BATCH_RECORDS = 200;
const SMALL_SEGMENTS = [
  '--wal-segment-bytes=128KiB',
  '--limits-batch-bytes-max=64KiB',
  '--limits-record-bytes-max=32KiB',
];

interface Lost {
  readonly clusterId: string;
  /** The archived records of each partition. */
  readonly records: readonly (readonly string[])[];
}

function startCluster(weed: Seaweed): Promise<TestCluster> {
  return TestCluster.create({
    flags: [`--archive-url=s3://${weed.bucket}/logs/`, ...SMALL_SEGMENTS],
    env: envOf(weed),
  });
}

const envOf = (weed: Seaweed): Record<string, string> => ({ ...weed.env, AWS_EC2_METADATA_DISABLED: 'true' });

async function recordsOf(client: Client): Promise<string[][]> {
  const records = Array.from({ length: PARTITIONS }, (): string[] => []);
  for await (const record of client.topic('orders', utf8).subscribe({ from: 'earliest', to: 'tail' })) {
    const { partition, offset, key, value, headers, timestamp } = record;
    records[partition]!.push(JSON.stringify({ offset, key, value, headers, timestamp }));
  }
  return records;
}

/** Fills a cluster, kills its nodes, and removes their disks. */
async function loseCluster(weed: Seaweed): Promise<Lost> {
  await using cluster = await startCluster(weed);
  await using client = await connect(cluster.servers);
  const { admin } = client;
  const spec = { name: 'orders', partitions: PARTITIONS, archive: { localMs: 1 } };
  await eventually(() => admin.ensureTopic(spec), { what: 'the topic' });
  for (let first = 0; first < RECORDS; first += BATCH_RECORDS) {
    const batch = Array.from({ length: BATCH_RECORDS }, (_, at) => ({
      key: `order-${first + at}`,
      value: randomBytes(600).toString('base64'),
      headers: { number: String(first + at) },
    }));
    await Promise.all(batch.map((record) => client.topic('orders', utf8).append(record)));
  }
  for (let partition = 0; partition < PARTITIONS; partition++) {
    await eventually(() => admin.snapshot('orders', partition), { what: 'a seal' });
  }
  const isUploaded = async (): Promise<boolean> =>
    (await admin.describeTopic('orders')).partitions.every(({ tail, archived }) => archived?.nextOffset === tail);
  await eventually(isUploaded, { what: 'the uploads', pollMs: 500 });
  const lost = { clusterId: (await admin.cluster()).clusterId!, records: await recordsOf(client) };
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  return lost;
}

/** @returns an endpoint that passes this many bytes of responses, and then hangs. */
async function haltingEndpoint({ endpoint }: Seaweed, bytes: number): Promise<string> {
  let left = bytes;
  const proxy = createServer((socket) => {
    const store = createConnection(Number(new URL(endpoint).port), '127.0.0.1');
    socket.pipe(store);
    store.on('data', (chunk: Buffer) => {
      left -= chunk.length;
      if (left > 0) socket.write(chunk);
    });
    // The kill resets the connections.
    for (const end of ['error', 'close']) {
      socket.on(end, () => store.destroy());
      store.on(end, () => socket.destroy());
    }
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

test('a topic of 12 partitions returns from the bucket, through a kill of the command', async (context) => {
  skipWithout(context, 'weed');
  await using weed = await startSeaweed();
  const { clusterId, records } = await loseCluster(weed);
  expect(records.flat()).toHaveLength(RECORDS);
  const listing = async (): Promise<string> =>
    await (await weed.fetch(`?list-type=2&prefix=logs/${clusterId}/g`)).text();
  const source = await listing();
  const sourceBytes = [...source.matchAll(/<Size>(\d+)</g)].reduce((sum, [, bytes]) => sum + Number(bytes), 0);

  await using cluster = await startCluster(weed);
  await using client = await connect(cluster.servers);
  const location = `s3://${weed.bucket}/logs/${clusterId}/`;
  const flags = ['--partitions', `${PARTITIONS}`, '--archive-after', '1d', '-s', cluster.servers, '--timeout', '2m'];
  const words = ['archive', 'restore', location, 'orders', ...flags];
  const endpoint = await haltingEndpoint(weed, sourceBytes * 0.8);
  const killed = new Running([...words, '--s3-endpoint', endpoint], { env: envOf(weed) });
  onTestFinished(() => void killed.process.kill('SIGKILL'));
  const loaded = async (): Promise<number> =>
    (await client.admin.describeTopic('orders')).partitions.reduce((sum, { tail }) => sum + tail, 0);
  await eventually(async () => (await loaded()) > 0, { what: 'the first records' });
  killed.process.kill('SIGKILL');
  expect((await killed.finished()).code).toBeNull();
  expect(await loaded()).toBeLessThan(RECORDS);

  const { code, stderr } = await runProgram(words, { env: envOf(weed), timeoutMs: 600_000 });
  expect([code, stderr]).toEqual([0, expect.stringContaining('resuming an interrupted restore')]);
  expect(await recordsOf(client)).toEqual(records);
  expect(await listing()).toBe(source);
  const { partition, offset } = await client.topic('orders', utf8).append({ key: 'order-0', value: 'new' });
  expect([offset, records[partition]![0]]).toEqual([records[partition]!.length, expect.stringContaining('"order-0"')]);
});
