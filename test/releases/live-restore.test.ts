/** The client and the tools of the previous release meet a topic that is being restored. */
// @module-tag slow
import { existsSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { createJobs, Scene } from '../tools/backup/support/scene.ts';
import { intercepted, Region } from '../tools/mirror/support.ts';

/** Leaves `orders` with its records, and without its queue and positions. */
async function halfRestore(scene: Scene, { client: target }: Region): Promise<void> {
  await createJobs(scene.source, ['a', 'b']);
  await scene.source.admin.savePositions('audit', [{ topic: 'orders', partition: 0, next: 1 }]);
  await scene.save();
  const client = intercepted(target, (_, [name], call) =>
    name === 'createQueue' ? Promise.reject(new Error('killed')) : call(),
  );
  await expect(scene.restore('backup', { client })).rejects.toThrow('killed');
}

test.runIf(hasReleased)('a worker and a group wait for a restore', async () => {
  await using scene = await Scene.start();
  await using region = await Region.start();
  await halfRestore(scene, region);
  const { connect, utf8 } = await (await Released.build()).module('logdrive/client');
  const client = await connect(region.url, { requestTimeoutMs: 1_000 });
  onTestFinished(() => client.close());
  const orders = client.topic('orders', utf8);
  const jobs = new Set<string>();
  orders.queue('mails').work(({ value }) => void jobs.add(value));
  const first = orders.subscribe({ group: 'audit', from: 'earliest' })[Symbol.asyncIterator]().next();
  await expect(orders.read()).rejects.toMatchObject({ retriable: true });
  await scene.restore('backup', { client: region.client });
  expect((await first).value).toMatchObject({ value: 'b' });
  await eventually(() => jobs.size === 2, { what: 'the restored jobs' });
});

test.runIf(hasReleased)('the command line does not save an unfinished restore as complete', async () => {
  await using scene = await Scene.start();
  await using region = await Region.start();
  await halfRestore(scene, region);
  const run = await (await Released.build()).commandLine();
  const words = ['snapshot', 'save', scene.pathOf('old'), '-t', 'orders', '-s', region.url, '--timeout', '1s'];
  expect((await logdrive(words, { run })).code).not.toBe(0);
  expect(existsSync(scene.pathOf('old'))).toBe(false);
});
