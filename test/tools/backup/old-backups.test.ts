/** The time between a recovery point and its restore is no age, for every rule that removes old records. */
import { expect, test } from 'vitest';
import { type Client, nodePlatform, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { HOUR_MS, intercepted } from '../mirror/support.ts';
import { DAY_MS, listOf, Scene } from './support/scene.ts';

const LATER_MS = 100 * DAY_MS;

/** Saves the source, and restores it in a cluster whose clock is 100 days ahead. */
async function restoreLater(scene: Scene, options: Parameters<Scene['restore']>[1] = {}): Promise<void> {
  await scene.save();
  await scene.us.advance(LATER_MS);
  await scene.restore('backup', options);
}

/** Lets time pass in steps, so that each rule can seal, compact and trim in turn. */
async function pass({ us }: Scene, hours: number): Promise<void> {
  for (let step = 0; step < 4; step += 1) await us.advance((hours * HOUR_MS) / 4);
}

async function keysIn(client: Client, topic = 'log'): Promise<string> {
  const records = await listOf(client.topic(topic, utf8).subscribe({ from: 'earliest', to: 'tail' }));
  return records.map(({ key }) => key).join('');
}

/** The streams of a topic that has streams, and otherwise its records. */
async function leftIn(client: Client, { streams }: Pick<TopicSpec, 'streams'>): Promise<readonly unknown[]> {
  if (streams === true) return (await client.admin.run('listStreams', { topic: 'log' })).streams;
  return await listOf(client.topic('log').subscribe({ from: 'earliest', to: 'tail' }));
}

const LIMITS: readonly (readonly [string, Omit<TopicSpec, 'name'>])[] = [
  ['maxAgeMs', { retention: { maxAgeMs: DAY_MS } }],
  ['maxAgeMs with streams', { streams: true, retention: { maxAgeMs: DAY_MS } }],
  ['streamIdleMs', { streams: true, retention: { streamIdleMs: DAY_MS } }],
];

test.each(LIMITS)('%s keeps the restored records for the rest of their time', async (_, spec) => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', ...spec });
  await scene.source.topic('log', utf8).append({ key: 'a', value: 'old' });
  await restoreLater(scene);
  await pass(scene, 20);
  expect(await keysIn(scene.target)).toBe('a');
  await pass(scene, 20);
  expect(await leftIn(scene.target, spec)).toEqual([]);
});

test.each(LIMITS)('%s keeps the restored records of a topic whose retention was suspended', async (_, spec) => {
  await using scene = await Scene.start();
  const topic = await scene.source.admin.createTopic({ name: 'log', partitions: 2, ...spec });
  await scene.source.topic('log', utf8).append({ key: 'a', value: 'old' });
  await setDemotion(scene.source, topic, { reason: 'switch', clusterId: 'elsewhere' });
  await scene.eu.advance(LATER_MS / 2);
  const clock = { ...nodePlatform.clock, nowMs: () => Date.now() + LATER_MS / 2 };
  await scene.save('backup', { env: { ...nodePlatform, clock } });
  await scene.us.advance(LATER_MS);
  await scene.restore();
  await pass(scene, 20);
  expect(await keysIn(scene.target)).toBe('a');
  await pass(scene, 20);
  expect(await leftIn(scene.target, spec)).toEqual([]);
});

test('the pause of a second restore begins after that of the first, though the topic was idle', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', retention: { maxAgeMs: DAY_MS } });
  await scene.source.topic('log', utf8).append({ key: 'a', value: 'old' });
  await restoreLater(scene);
  const clock = { ...nodePlatform.clock, nowMs: () => Date.now() + LATER_MS + HOUR_MS };
  await scene.save('second', { client: scene.target, env: { ...nodePlatform, clock } });
  await scene.target.admin.deleteTopic('log');
  await scene.us.advance(LATER_MS);
  await scene.restore('second');
  const [, first, second] = (await scene.target.admin.describeTopic('log')).timelines!;
  expect(second!.paused!.fromMs).toBeGreaterThanOrEqual(first!.paused!.untilMs);
});

test.each(LIMITS)('a topic under another name does not get %s', async (_, spec) => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', ...spec });
  await scene.source.topic('log', utf8).append({ key: 'a', value: 'old' });
  await restoreLater(scene, { topics: ['log'], as: 'past' });
  await pass(scene, 100);
  expect(await keysIn(scene.target, 'past')).toBe('a');
});

test('a postponed job is carried only once its record has expired after the restore', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', retention: { maxAgeMs: DAY_MS } });
  await scene.source.admin.ensureQueue({ topic: 'log', name: 'mails' });
  await scene.source
    .topic('log', utf8)
    .queue('mails')
    .enqueue({ key: 'a', value: 'later' }, { afterMs: 2 * LATER_MS });
  await restoreLater(scene);
  await pass(scene, 20);
  expect(await keysIn(scene.target)).toBe('a');
  await pass(scene, 20);
  expect(await keysIn(scene.target)).toBe('');
  expect(await listOf(scene.target.admin.listJobs('log', 'mails'))).toHaveLength(1);
});

test.each([
  ['tombstones', { tombstoneRetentionMs: DAY_MS }, 'ab'],
  ['records within the minimum lag', { tombstoneRetentionMs: HOUR_MS, minLagMs: DAY_MS }, 'aab'],
])('compaction keeps %s', async (_, compaction, kept) => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', compaction });
  const topic = scene.source.topic('log', utf8);
  await topic.append({ key: 'a', value: 'old' });
  await topic.append({ key: 'a', value: '', isNull: true });
  await topic.append({ key: 'b', value: 'kept' });
  await scene.save();
  await scene.us.advance(LATER_MS);
  // Compaction also runs while the topic is still closed.
  const client = intercepted(scene.target, async (name, fields, call) => {
    if (name === 'run' && fields[0] === 'promoteTopic') {
      await scene.target.admin.snapshot('log', 0);
      await pass(scene, 8);
    }
    return await call();
  });
  await scene.restore('backup', { client });
  await pass(scene, 8);
  expect(await keysIn(scene.target)).toBe(kept);
  await pass(scene, 200);
  expect(await keysIn(scene.target)).toBe('b');
});
