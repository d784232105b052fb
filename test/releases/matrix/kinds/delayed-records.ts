/** Delayed records that are delivered, canceled, far from due, or due during the upgrade. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { listOf } from '../../../support/copies.ts';
import { createTopic } from '../create-topic.ts';
import { isSince, type Kind, WEEK_MS } from '../kind.ts';
import { answered, arrived, until, valuesOf } from '../records.ts';

async function pendingOf(client: Client, topic: string) {
  const batches = await answered(`the delayed records of ${topic}`, () =>
    listOf(client.admin.listLater(topic, { batches: true })),
  );
  return batches.map(({ id, dueMs, batch }) => ({
    id,
    dueMs,
    isFar: Buffer.from(batch!, 'base64').includes('far away'),
  }));
}

export const delayedRecords: Kind = {
  title: 'delayed records',
  since: '0.3.0',
  copiedSince: '0.3.0',
  async store({ client: old, name, version }) {
    const topic = name('reminders');
    await createTopic(old, { name: topic });
    const reminders = old.topic(topic, utf8);
    await reminders.appendLater({ value: 'delivered' }, { afterMs: 0 });
    await (await reminders.appendLater({ value: 'canceled' }, { afterMs: WEEK_MS })).cancel();
    const far = await reminders.appendLater({ value: 'far away' }, { afterMs: WEEK_MS });
    await arrived(old, topic, 1);
    await until(`one delayed record of ${topic}`, async () => (await pendingOf(old, topic)).length === 1);

    return async ({ client, isCopy }) => {
      const pending = await pendingOf(client, topic);
      const id = isCopy && !isSince(version, '0.4.0') ? expect.any(String) : far.id;
      expect(pending).toEqual([{ id, dueMs: far.dueMs, isFar: true }]);
      expect(await client.admin.cancelLater(topic, pending[0]!.id)).toBe(true);
      expect(await pendingOf(client, topic)).toEqual([]);
      expect(await valuesOf(client, topic)).toEqual(['delivered']);
    };
  },
};

export const dueRecords: Kind = {
  title: 'due records',
  since: '0.3.0',
  isTimed: true,
  async store({ client: old, name }) {
    const topic = name('due');
    await createTopic(old, { name: topic });
    await old.topic(topic, utf8).appendLater({ value: 'due' }, { afterMs: 3_000 });

    return async ({ client }) => {
      await until(`the delivery to ${topic}`, async () => (await pendingOf(client, topic)).length === 0);
      expect(await valuesOf(client, topic)).toEqual(['due']);
    };
  },
};
