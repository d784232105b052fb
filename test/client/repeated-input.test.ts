/** A producer with id and epoch that repeats its input after a restart, in different batches. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import type { Ack } from '../../src/client/records/record.ts';
import { type Scene, scene } from './support/setup.ts';

const values = (count: number): string[] => Array.from({ length: count }, (_, at) => `v${at}`);

function send({ client }: Scene, count: number, maxBatchRecords: number): Promise<Ack>[] {
  const producer = client.topic('orders', utf8).producer({ id: 'job', epoch: 3, replay: true, maxBatchRecords });
  return values(count).map((value) => producer.send({ value }));
}

/** The first run sent 12 records in batches of 4. */
async function afterFirstRun(): Promise<Scene> {
  const it = await scene();
  await it.world.run(Promise.all(send(it, 12, 4)));
  return it;
}

describe('input that is repeated', () => {
  test.each([20, 13])(
    'is in the log once, and the acks show which records were duplicates: %i records',
    async (count) => {
      const it = await afterFirstRun();
      const acks = await it.world.run(Promise.all(send(it, count, 5)));
      expect(it.partition.values()).toEqual(values(count));
      expect(acks.map(({ duplicate }) => duplicate)).toEqual(values(count).map((_value, at) => at < 12));
      for (const [at, { offset }] of acks.entries()) expect([at, at < 12 ? undefined : at]).toContain(offset);
      expect(acks.slice(12).map(({ offset }) => offset)).toEqual(
        Array.from({ length: count - 12 }, (_v, at) => 12 + at),
      );
    },
  );

  test('is sent again if the leader lost uncommitted records', async () => {
    const it = await afterFirstRun();
    const { cluster, partition } = it;
    let hasLost = false;
    cluster.outgoing = (_node, _session, message) => {
      if (hasLost || (message.kind !== 'nack' && message.kind !== 'ack')) return undefined;
      hasLost = true;
      partition.truncate(1);
      return message.kind === 'ack' ? 'drop' : undefined;
    };
    const sent = Promise.all(send(it, 15, 5));
    it.world.platform.timers.after(50, () => cluster.node('n1').kill());
    cluster.elect(partition, 'n1');
    it.world.platform.timers.after(60, () => cluster.elect(partition, 'n2'));
    await it.world.run(sent);
    expect(partition.values()).toEqual(values(15));
  });
});
