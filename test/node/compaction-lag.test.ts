/** Compaction by age: a deleted value leaves a topic with few changes, and an idle topic is left alone. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { Compactor } from '../../src/partition/compactor.ts';
import { testBroker } from '../../src/testing/index.ts';

const HOUR = 3_600_000;

test.each([
  ['a day', 24 * HOUR],
  ['a year, which leaves the last segment active', 365 * 24 * HOUR],
])(
  'a deleted value is gone after 12 hours and a restart, if tombstones stay for %s',
  async (_, tombstoneRetentionMs) => {
    const passes = vi.spyOn(Compactor.prototype, 'run');
    onTestFinished(() => passes.mockRestore());
    await using broker = await testBroker();
    const client = broker.client();
    await client.admin.createTopic({ name: 'customers', compaction: { tombstoneRetentionMs } });
    const customers = client.topic('customers', utf8);
    const pass = async (hours: number): Promise<void> => {
      for (let left = hours; left > 0; left -= 1) await broker.advance(HOUR);
    };
    const restart = async (): Promise<void> => {
      await broker.kill('leader');
      await broker.restart();
    };
    const valuesOfFirst = async (): Promise<readonly string[]> => {
      const values: string[] = [];
      for await (const { key, value } of customers.subscribe({ to: 'tail' })) if (key === '0') values.push(value);
      return values;
    };
    // Packing does not shrink these, so the later changes stay far below half of the bytes.
    const records = Array.from({ length: 500 }, (_, at) => ({
      key: String(at),
      value: randomBytes(99).toString('hex'),
    }));
    await customers.appendBatch(records);
    await pass(13);

    await customers.append({ key: '0', value: '', isNull: true });
    expect(await valuesOfFirst()).toEqual([records[0]!.value, '']);
    await pass(4);
    await restart();
    await pass(9);
    expect(await valuesOfFirst()).toEqual(['']);

    passes.mockClear();
    await broker.advance(48 * HOUR);
    await restart();
    for (let round = 0; round < 3; round += 1) await broker.advance(48 * HOUR);
    expect(passes).not.toHaveBeenCalled();
  },
);
