import { expect, test } from 'vitest';
import { Semaphore } from '../../src/base/semaphore.ts';
import { Operation } from '../../src/client/connection/operation.ts';
import type { Platform } from '../../src/client/connection/platform.ts';

const PLATFORM = { clock: { monotonicMs: () => 0 } } as Platform;

test('requests start in order, and neither a failed nor an aborted one keeps a slot', async () => {
  const slots = new Semaphore(1);
  const started: string[] = [];
  const run = (name: string, signal?: AbortSignal): Promise<void> =>
    slots.run(
      async () => {
        started.push(name);
        if (name === 'failing') throw new Error(name);
      },
      signal && new Operation(PLATFORM, Number.POSITIVE_INFINITY, signal),
    );
  const leaving = new AbortController();
  const runs = Promise.allSettled([run('failing'), run('aborted', leaving.signal), run('second'), run('third')]);
  leaving.abort();
  expect(started).toEqual(['failing']);
  expect((await runs).map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled', 'fulfilled']);
  await run('later');
  expect(started).toEqual(['failing', 'second', 'third', 'later']);
});
