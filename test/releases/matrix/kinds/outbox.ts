/** Prepared records with and without a verdict. */
import { expect } from 'vitest';
import type { Client } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { isSince, type Kind } from '../kind.ts';
import { answered, arrived } from '../records.ts';

const HOUR_MS = 3_600_000;

export const outbox: Kind = {
  title: 'prepared records',
  since: '0.3.0',
  async store({ client: old, name, version }) {
    const [topic, checkout] = [name('payments'), name('checkout')];
    const preparerOf = (client: Client) => {
      const box = client.outbox(checkout, { checkAfterMs: HOUR_MS, check: () => 'rollback' });
      return (ref: string, value = ref) => box.prepare([{ topic, value }], { ref });
    };
    await createTopic(old, { name: topic });
    const prepare = preparerOf(old);
    await (await prepare('committed')).commit();
    await (await prepare('rolled back')).rollback();
    for (const ref of ['commit', 'rollback']) await prepare(ref);
    await arrived(old, topic, 1);

    return async ({ client }) => {
      const open = await answered(`the list of ${checkout}`, () => client.admin.listPrepared({ outbox: checkout }));
      expect(open.map(({ ref }) => ref).sort()).toEqual(['commit', 'rollback']);
      for (const { id, ref } of open) await client.admin.decidePrepared(checkout, id, ref as 'commit' | 'rollback');
      expect(await (await preparerOf(client)('committed')).commit()).toBe('repeated');
      // Only since 0.12.0 does an attempt have a digest of its records.
      if (isSince(version, '0.12.0'))
        await expect(preparerOf(client)('committed', 'other')).rejects.toThrow('other records with the ref');
      expect(await arrived(client, topic, 2)).toEqual(['committed', 'commit']);
    };
  },
};
