/** Backups of many carried jobs. */
// @module-tag slow
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { DAY_MS, Scene } from './support/scene.ts';

test('a full list of carried jobs is restored, and they come due in a scattered order', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'mails', retention: { maxAgeMs: DAY_MS } });
  await source.admin.ensureQueue({ topic: 'mails', name: 'send' });
  const mails = source.topic('mails', utf8);
  const numbers = Array.from({ length: 1_000 }, (_, at) => at);
  await mails.enqueue(
    numbers.map((at) => ({ value: `${at}`.padEnd(3_600), afterMs: 30 * DAY_MS + ((at * 337) % 1_000) })),
  );
  await source.admin.snapshot('mails', 0);
  await scene.eu.advance(2 * DAY_MS);
  await eventually(async () => (await mails.tail(0)).earliest === numbers.length, { what: 'the trim' });
  await scene.save();
  await scene.restore();

  await scene.us.advance(31 * DAY_MS);
  const ran: number[] = [];
  const queue = target.topic('mails', utf8).queue('send');
  const worker = queue.work((job) => void ran.push(Number(job.value)), { concurrency: 100 });
  await scene.us.idle();
  await worker.drain();
  expect(ran.toSorted((a, b) => a - b)).toEqual(numbers);
});
