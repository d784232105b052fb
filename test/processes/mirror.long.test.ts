/** A region is lost: its node is killed under load, and the copy has every record below the offset that it reports. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Running } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

test('the copy of a killed cluster is complete up to the offset that its promotion reports', async () => {
  await using eu = await TestCluster.create({ nodes: 1 });
  await using us = await TestCluster.create({ nodes: 1 });
  const begin = (): Running => new Running(['mirror', '--from', eu.servers, '--to', us.servers, '-t', 'orders']);
  await using source = await connect(eu.servers);
  await using target = await connect(us.servers);
  await source.admin.createTopic({ name: 'orders' });
  const acked = new Map<number, string>();
  const producer = source.topic('orders', utf8).producer();
  let isLost = false;
  const writing = (async () => {
    for (let at = 0; !isLost; at += 1) {
      const value = `${at}-${'x'.repeat(at % 200)}`;
      producer.send({ value }).then(
        ({ offset }) => acked.set(offset!, value),
        () => undefined,
      );
      if (at % 20 === 0) await new Promise((resolve) => setTimeout(resolve, 2));
    }
  })();
  const tail = async (): Promise<number> => {
    try {
      return (await target.topic('orders').tail()).offset;
    } catch {
      return 0;
    }
  };
  const untilCopied = async (by: Running, records: number): Promise<void> => {
    // The tail alone proves nothing about this mirror, because the last append of a killed one may still commit.
    await eventually(() => by.stderr.includes('copying from'), { what: 'the mirror to begin', timeoutMs: 60_000 });
    const before = await tail();
    await eventually(async () => (await tail()) > before + records, { what: 'copied records', timeoutMs: 60_000 });
  };
  let mirror = begin();
  for (let kills = 0; kills < 2; kills += 1) {
    await untilCopied(mirror, 500);
    mirror.process.kill('SIGKILL');
    await mirror.finished();
    mirror = begin();
  }
  await untilCopied(mirror, 0);
  await eu.nodes[0]!.kill();
  isLost = true;
  await writing;

  const words = ['mirror', 'promote', '--to', us.servers, '--output', 'json'];
  const [{ partitions }] = JSON.parse((await logdriveOk(words)).stdout.toString());
  const { copied } = partitions[0];
  const found = new Map<number, string>();
  for (let offset = 0; offset < copied;) {
    const page = await target.topic('orders', utf8).read({ from: { offset } });
    for (const record of page.records) found.set(record.offset, record.value);
    offset = page.nextOffset;
  }
  const expected = [...acked].filter(([offset]) => offset < copied);
  expect(expected.length).toBeGreaterThan(1_000);
  expect(expected.filter(([offset, value]) => found.get(offset) !== value)).toEqual([]);
  expect((await target.topic('orders', utf8).append({ value: 'next' })).offset).toBe(found.size);
  // Also without its source.
  mirror.process.kill('SIGTERM');
  const { code, stderr } = await mirror.finished();
  expect(code, `signal ${mirror.process.signalCode}: ${stderr}`).toBe(0);
}, 180_000);
