import { expect, test } from 'vitest';
import { atRest } from '../../src/tools/crash-lab/episode.ts';

test('reads the replicas again if the tail has changed in the meantime', async () => {
  const log = ['a', 'b'];
  let reads = 0;
  const replicas = await atRest(
    async () => log.length,
    async () => {
      const first = [...log];
      if (reads++ === 0) log.push('given up by its client');
      return [first, [...log]];
    },
  );
  expect(replicas).toEqual([log, log]);
});
