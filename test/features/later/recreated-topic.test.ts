/** The ids of delayed records when their topic is deleted and created again. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { laterId } from '../../../src/protocol/index.ts';
import { started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { cancel, later, valuesIn } from './support/later.ts';

afterEach(crashAll);

test('the id of a deleted topic cancels no record of its successor', async () => {
  const cluster = await started(['n1']);
  const api = cluster.broker('n1');
  const when = { delayMs: 0, atMs: cluster.time.nowMs + 20_000 };
  const accepted = [];
  // Each of these topics uses another partition of `.later`, where its record gets the first offset.
  for (const value of ['first', 'second', 'third']) {
    if (accepted.length > 0) await cluster.wait(api.run('deleteTopic', { topic: 'orders' }));
    await cluster.createTopic('orders', { replicas: 1 });
    accepted.push(await cluster.wait(later(cluster, [value], when)));
  }
  const unwanted = await cluster.wait(later(cluster, ['unwanted'], when));
  for (const old of accepted.slice(0, 2)) expect(await cluster.wait(cancel(cluster, old))).toBe(false);
  const listed = await cluster.wait(api.run('listLater', { topic: 'orders' }));
  const ids = [accepted[2]!, unwanted].map(({ baseOffset, dueMs }) => laterId(0, baseOffset!, dueMs!));
  expect(listed.later.map(({ id }) => id)).toEqual(ids);
  expect(await cluster.wait(cancel(cluster, unwanted))).toBe(true);
  expect(await cluster.wait(cancel(cluster, unwanted))).toBe(true);
  await cluster.time.advance(when.atMs + 1_000 - cluster.time.nowMs);
  expect(await valuesIn(cluster)).toEqual(['third']);
});
