/** The tools and nodes of 0.5.0 refuse to copy job options, instead of dropping them. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { hasReleased, Released } from '../support/released.ts';
import { DAY_MS, Scene } from '../tools/backup/support/scene.ts';
import { Mirror, Region } from '../tools/mirror/support.ts';
import { startNode } from './support/backup-node.ts';

async function fill(client: Client): Promise<void> {
  for (const topic of ['mails', 'plain']) {
    await client.admin.createTopic({ name: topic });
    await client.admin.ensureQueue({ topic, name: 'send' });
  }
  await client.topic('mails', utf8).enqueue({ value: 'a', name: 'a', key: 'ann', afterMs: DAY_MS });
  await client.topic('plain', utf8).enqueue({ value: 'b' });
}

test.runIf(hasReleased)('the command line of 0.5.0 saves and restores only topics without options', async () => {
  await using scene = await Scene.start();
  await using eu = await Region.start();
  await fill(eu.client);
  const run = await (await Released.build('0.5.0')).commandLine();
  const save = (topic: string) => ['snapshot', 'save', scene.pathOf(topic), '-t', topic, '-s', eu.url];
  await logdriveOk(save('plain'), { run });
  const saved = await logdrive(save('mails'), { run });
  expect(saved.code).not.toBe(0);
  expect(saved.stderr).toContain('version 0.6.0 or later');
  await scene.save('backup', { client: eu.client });
  const restored = await logdrive(['snapshot', 'restore', scene.pathOf('backup'), '-s', eu.url], { run });
  expect(restored.stderr).toContain('format version 6 is not supported');
});

test.runIf(hasReleased)('a restore into a node of 0.5.0 fails with the cause', async () => {
  await using scene = await Scene.start();
  await fill(scene.source);
  await scene.save();
  const { client } = await startNode('0.5.0');
  await scene.restore('backup', { client, topics: ['plain'] });
  await expect(scene.restore('backup', { client, topics: ['mails'] })).rejects.toMatchObject({
    code: 'UNSUPPORTED',
    message: expect.stringContaining('need feature level 12 in the target'),
  });
});

test.runIf(hasReleased)('a mirror into a node of 0.5.0 stops only the topic with options', async () => {
  await using eu = await Region.start();
  await fill(eu.client);
  await using us = await Region.start((await (await Released.build('0.5.0')).module('logdrive/testing')).testBroker);
  await using mirror = new Mirror(eu, us);
  await mirror.round('plain');
  await mirror.logged('need feature level 12 in the target');
});
