/** The fencing tokens of a released lock, and of a lock that is held when the nodes are killed. */
import { expect } from 'vitest';
import type { Kind } from '../kind.ts';

export const locks: Kind = {
  title: 'locks',
  since: '0.2.0',
  async store({ client: old, connect, name }) {
    const released = await old.lock(name('released'));
    await released.release();
    const held = await (await connect()).lock(name('held'), { sessionMs: 3_000 });

    return async ({ client }) => {
      for (const { name, token } of [released, held]) {
        await using lock = await client.lock(name);
        expect(lock.token, name).toBeGreaterThan(token);
      }
    };
  },
};
