/** Processes that start from one memory snapshot inherit its producers. The test plays the other clone. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { randomProducerId } from '../../../src/client/producer/producer-options.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import { scene } from '../support/setup.ts';
import { World } from '../support/world.ts';

describe.each(['topic', 'producer'])('the appends of a cloned %s', (kind) => {
  async function warmedUp() {
    const { world, cluster, client, topic } = await scene();
    const orders = client.topic('orders', utf8);
    const producer = orders.producer();
    const log = topic.partitions[0]!;
    const append = () =>
      world.run(kind === 'topic' ? orders.append({ value: 'own' }) : producer.send({ value: 'own' }));
    const appendAsClone = (epoch?: number): void => {
      const last = log.batches.at(-1)!.producer!;
      const batch = encodeRecordBatch([{ value: Buffer.from('other') }], { nowMs: 1, crc32c: crc32cPortable });
      log.append(batch, {
        ...last,
        ...(epoch === undefined ? { sequence: last.sequence + 1 } : { epoch, sequence: 0 }),
      });
    };
    await append();
    return { producer, world, cluster, log, append, appendAsClone };
  }

  test.each(['pause', 'lost connection'])('are stored after each %s, with only one more producer id', async (gap) => {
    const { world, cluster, log, append, appendAsClone } = await warmedUp();
    for (const offset of [2, 4, 6]) {
      appendAsClone();
      if (gap === 'lost connection')
        for (const id of ['n1', 'n2', 'n3']) {
          cluster.node(id).kill();
          cluster.node(id).state = 'up';
        }
      await world.advance(gap === 'pause' ? 5_000 : 1);
      expect(await append()).toMatchObject({ offset, duplicate: false });
    }
    expect(log.producers.size).toBe(2);
  });

  test('do not use up producer ids in hours of short pauses', async () => {
    const { world, log, append } = await warmedUp();
    for (let count = 0; count < 1_200; count++) {
      await world.advance(5_000);
      await append();
    }
    expect(log.producers.size).toBe(2);
  });

  test('fail when the other clone has a higher epoch, and continue under a new id', async () => {
    const { producer, append, appendAsClone } = await warmedUp();
    appendAsClone(2 ** 30);
    await expect(append()).rejects.toMatchObject({ code: 'PRODUCER_FENCED', outcome: 'unknown' });
    producer.resume();
    expect(await append()).toMatchObject({ offset: 2, duplicate: false });
  });
});

test('clones draw different ids from the same state of the random generator', async () => {
  const [early, late] = [new World(), new World()];
  await late.advance(1);
  expect(randomProducerId(early.platform)).not.toBe(randomProducerId(late.platform));
});
