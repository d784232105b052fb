/** Kafka's `retention.bytes` counts stored sizes, and copies keep what their source has kept. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import { batchOf, produce } from '../../server/kafka/support/requests.ts';
import { TopicAdmin } from '../../server/kafka/support/topic-admin.ts';
import { logdriveOk } from '../../support/command.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, Mirror, Region } from '../mirror/support.ts';

const LIMIT = 100_000;
const VALUE_BYTES = 40_000;
const RECORDS = 60;
const ZIPPED = { attributes: 1, transform: gzipSync };

const start = () => Region.start((options) => testBroker({ ...options, kafka: true }));

/** Appends records that shrink to about a tenth, and seals a segment after every fifth. */
async function fill({ broker, admin }: Region): Promise<void> {
  const wire = await connectTo(broker.kafkaAddress!);
  for (let count = 1; count <= RECORDS; count++) {
    const value = randomBytes(3_000).toString('base64').padEnd(VALUE_BYTES);
    expect((await produce(wire, 'orders', batchOf([{ value }], ZIPPED))).errorCode).toBe(0);
    if (count % 5 === 0) await admin.snapshot('orders', 0);
  }
}

async function startFull(): Promise<Region> {
  const region = await start();
  await new TopicAdmin(await connectTo(region.broker.kafkaAddress!), 'orders').create({
    'retention.bytes': `${LIMIT}`,
  });
  await fill(region);
  return region;
}

/** The number of records that are left after retention has had its time. */
async function keptBy(broker: TestBroker): Promise<number> {
  for (let round = 0; round < 3; round++) await broker.advance(60_000);
  const { earliest, offset } = await broker.client().topic('orders').tail(0);
  return offset - earliest;
}

/** Retention removes whole segments, so a copy in one segment would keep its records with any limit. */
function sealAfterEachBatch({ admin }: Region): Disposable {
  const { write } = CopyWriter.prototype;
  return vi.spyOn(CopyWriter.prototype, 'write').mockImplementation(async function (
    this: CopyWriter,
    batch,
    appendTime,
  ) {
    await write.call(this, batch, appendTime);
    await this.settled();
    await admin.snapshot('orders', 0);
  });
}

test("the limit counts stored bytes until it is removed, and logdrive's own limit counts uncompressed bytes", async () => {
  await using eu = await startFull();
  expect(await keptBy(eu.broker)).toBe(25);
  const set = (...flags: string[]) => logdriveOk(['topic', 'set', 'orders', ...flags, '-s', eu.url]);
  await set('--retention-bytes', `${2 * LIMIT}`);
  expect(await keptBy(eu.broker)).toBe(25);
  await set('--retention-age', '1d');
  await set('--retention-bytes', `${2 * LIMIT}`);
  expect(await keptBy(eu.broker)).toBe(5);
});

test.for(['restore', 'mirror'])('a %s keeps all of a full topic, until new records replace it', async (way) => {
  await using eu = await startFull();
  await using us = await start();
  await using scene = await Scene.start();
  const kept = await keptBy(eu.broker);
  using _sealing = sealAfterEachBatch(us);
  if (way === 'restore') {
    await scene.save('backup', { client: eu.client });
    await scene.restore('backup', { client: us.client });
  } else {
    await copy(eu, us, ['orders']);
    await us.promote();
  }
  expect((await us.admin.describeTopic('orders')).retention.maxBytes).toBe(LIMIT);
  expect(await keptBy(us.broker)).toBe(kept);
  await fill(us);
  expect(await keptBy(us.broker)).toBe(kept);
});

test("a mirror changes Kafka's size limit in one step, so that a promotion never finds it undeclared", async () => {
  await using eu = await start();
  await using us = await start();
  const settings = { 'retention.bytes': `${LIMIT}`, 'retention.ms': '86400000' };
  await new TopicAdmin(await connectTo(eu.broker.kafkaAddress!), 'orders').create(settings);
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders');
  const kafka = { settings: { 'retention.bytes': `${2 * LIMIT}` } };
  await eu.admin.run('configureTopic', { topic: 'orders', retention: { maxBytes: 2 * LIMIT, maxAgeMs: null }, kafka });
  const declared = new Set<string | undefined>();
  const prototype: typeof us.admin = Object.getPrototypeOf(us.admin);
  const { run } = prototype;
  using _watching = vi.spyOn(prototype, 'run').mockImplementation(async function (this: unknown, ...call) {
    const result = await run.apply(this, call);
    if (call[0] === 'setRetention' || call[0] === 'configureTopic')
      declared.add((await us.admin.describeTopic('orders')).kafka?.settings['retention.bytes']);
    return result;
  });
  await mirror.round('orders');
  expect([...declared]).toEqual([`${2 * LIMIT}`]);
  expect((await us.admin.describeTopic('orders')).retention).toEqual(
    (await eu.admin.describeTopic('orders')).retention,
  );
});
