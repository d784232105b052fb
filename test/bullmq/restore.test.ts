/** A BullMQ queue in a cluster that was restored from a backup. */
// @module-tag slow
import { expect, test } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { Scene } from '../tools/backup/support/scene.ts';
import { Application, HOUR_MS, namesOf } from './scenarios/application.ts';

test('jobs keep their ids and notes, schedulers continue, and the id of a lost job is not used again', async () => {
  await using scene = await Scene.start();
  await using before = new Application('mails', () => createBackendFactory(scene.source));
  const kept = await before.queue.add('kept', 'old');
  await kept.updateData('new');
  await before.queue.upsertJobScheduler('tick', { every: HOUR_MS });
  await scene.save();
  const lost = await before.queue.add('lost', {});
  await scene.restore();

  await using after = new Application('mails', () => createBackendFactory(scene.us.client()));
  const added = await after.queue.add('added', 'later');
  expect([kept.id, lost.id]).not.toContain(added.id);
  expect(await after.queue.getJob(lost.id!)).toBeUndefined();
  after.worker(async ({ data }) => data);
  expect((await after.reach(kept, 'completed')).returnvalue).toBe('new');
  expect((await after.reach(added, 'completed')).returnvalue).toBe('later');
  expect(namesOf(await after.queue.getDelayed())).toEqual(['tick']);
});
