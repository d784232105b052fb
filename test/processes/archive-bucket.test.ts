/** Real nodes with their archive in SeaweedFS. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { TestCluster } from './support/test-cluster.ts';

/** Incompressible segments of this size need multipart uploads. */
const SEGMENT_MIB = 12;
const RECORDS = 110;

test('history moves to a bucket, is read after all nodes were killed, and goes with its topic', async (context) => {
  skipWithout(context, 'weed');
  await using weed = await startSeaweed();
  const archive = [`--archive-url=s3://${weed.bucket}/logs/`, '--archive-delete-after-ms=3s'];
  await using cluster = await TestCluster.create({
    flags: [...archive, `--wal-segment-bytes=${SEGMENT_MIB}MiB`],
    env: { ...weed.env, AWS_EC2_METADATA_DISABLED: 'true' },
  });
  await using client = await connect(cluster.servers);
  const { admin } = client;
  await eventually(() => admin.ensureTopic({ name: 'events', archive: { localMs: 1 } }), { what: 'the topic' });
  const topic = client.topic('events', utf8);
  const values = Array.from({ length: RECORDS }, () => randomBytes(384 * 1024).toString('base64'));
  for (const value of values) await topic.append({ value });
  // The first segment can be sealed early, by its age. Half of the records fill at least one further segment.
  const isEvicted = async (): Promise<boolean> =>
    ((await admin.describeTopic('events')).partitions[0]!.archived?.firstLocalOffset ?? 0) > RECORDS / 2;
  await eventually(isEvicted, { what: 'an eviction', pollMs: 200 });
  const sizes = async (): Promise<number[]> => {
    const list = await (await weed.fetch('?list-type=2&prefix=logs/')).text();
    return Array.from(list.matchAll(/<Size>(\d+)</g), ([, bytes]) => Number(bytes));
  };
  expect(Math.max(...(await sizes()))).toBeGreaterThan(8 * 2 ** 20);

  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await cluster.start();
  let next = 0;
  for await (const { offset, value } of topic.subscribe({ from: 'earliest' })) {
    expect([offset, value === values[next]]).toEqual([next, true]);
    if (++next === RECORDS) break;
  }

  await admin.deleteTopic('events');
  const hasNoRecords = async (): Promise<boolean> => (await sizes()).every((bytes) => bytes < 1_000);
  await eventually(hasNoRecords, { what: 'the deletion of the objects', pollMs: 500 });
});
