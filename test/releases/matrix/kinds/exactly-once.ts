/** Transactions that have committed output together with the position of a group. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { until, valuesOf, write } from '../records.ts';

export const exactlyOnce: Kind = {
  title: 'exactly-once processing',
  since: '0.9.0',
  copiedSince: '0.9.0',
  async store({ client: old, name }) {
    const [orders, invoices] = [name('orders'), name('invoices')];
    const bill = async (client: Client, order: string): Promise<void> => {
      await write(client, orders, [order]);
      const subscription = client.topic(orders, utf8).subscribe({ group: name('billing') });
      const running = subscription.run(
        ({ records, append }) => {
          for (const { value } of records) append({ topic: invoices, value });
        },
        { exactlyOnce: true },
      );
      await until(`${order} in ${invoices}`, async () => (await valuesOf(client, invoices)).includes(order));
      await subscription.drain();
      await running;
    };
    for (const topic of [orders, invoices]) await createTopic(old, { name: topic });
    await bill(old, 'old');

    return async ({ client }) => {
      await bill(client, 'new');
      expect(await valuesOf(client, invoices)).toEqual(['old', 'new']);
    };
  },
};
