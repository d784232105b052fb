/** A node that loses the leadership of a partition and regains it must not finish the work of its earlier term. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { EarlierLetters } from '../../../src/features/queues/dead-letters/earlier-letters.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { A, acked, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

test('a deletion from an earlier term does not close the next queue of that name', { tags: 'slow' }, async () => {
  const cluster = await withQueue(2);
  const run = (name: string, fields: object): Promise<object> =>
    cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', ...fields }));
  const leader = await leaderOf(cluster);
  // The archive waits for a redrive in progress, which may be scanning a dead-letter topic without a leader.
  let resume: (() => void) | undefined;
  const archive = vi.spyOn(EarlierLetters.prototype, 'archive').mockImplementationOnce(
    () =>
      new Promise((resolve) => {
        resume = resolve;
      }),
  );
  onTestFinished(() => archive.mockRestore());
  await run('deleteQueue', { queue: 'send' });
  await cluster.time.advance(500);
  for (const to of [THREE.find((id) => id !== leader), leader]) await run('transferLeader', { partition: 0, to });
  await run('createQueue', { queue: 'send' });
  const { taken } = await cluster.wait(take(cluster, A, { max: 1 }));
  await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
  resume!();
  await cluster.time.advance(500);
  expect((await cluster.wait(take(cluster, A))).values).toEqual(['m1']);
});
