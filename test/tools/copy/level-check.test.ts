/** Backups, restores and mirrors refuse a cluster below the lowest feature level before they change anything. */
// @module-tag slow
import { existsSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, LogError, nodePlatform } from '../../../src/client/index.ts';
import { LEVEL_MIN } from '../../../src/protocol/feature-level.ts';
import { expectLevelMin } from '../../../src/tools/copy/level-check.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { hasReleased, Released } from '../../support/released.ts';
import { Scene } from '../backup/support/scene.ts';
import { intercepted, listOf, Region } from '../mirror/support.ts';

/** A node that reports level 0 in its first answers. */
function starting(client: Client, answers: number, lookUp?: () => Promise<never>): Client {
  let left = answers;
  return intercepted(client, async (method, [operation], call) => {
    if (operation === 'listTopics' && lookUp !== undefined) return await lookUp();
    const result = await call();
    return method === 'cluster' && left-- > 0 ? { ...(result as object), featureLevel: 0 } : result;
  });
}

const noLeader = (): Promise<never> => Promise.reject(new LogError('NO_LEADER'));

test('waits for a node that has only just started', async () => {
  await using region = await Region.start();
  await expect(expectLevelMin(nodePlatform, starting(region.client, 3), 'cluster')).resolves.toBeUndefined();
});

test('needs a majority only to confirm a level that is too low', async () => {
  await using region = await Region.start();
  await expectLevelMin(nodePlatform, starting(region.client, 0, noLeader), 'source');
  await expect(expectLevelMin(nodePlatform, starting(region.client, 1, noLeader), 'source')).rejects.toMatchObject({
    code: 'NO_LEADER',
    message: expect.stringMatching(/The source is at feature level 0.*Start a majority.*logdrive cluster upgrade/),
  });
});

describe.runIf(hasReleased)('a cluster of the previous release', () => {
  /** Founds a cluster at a level, which no setting holds afterward. @returns the address of its only node. */
  async function startAt(featureLevelMax: number, dataDir: string): Promise<string> {
    const { createBroker } = await (await Released.build()).module('logdrive');
    const config = { dataDir, listen: '127.0.0.1:0', log: { level: 'silent' } } as const;
    {
      await using founder = await createBroker({ ...config, featureLevelMax });
      await founder.ready();
    }
    const broker = await createBroker(config);
    await broker.ready();
    onTestFinished(() => broker.stop());
    return broker.url!;
  }

  test('below the level is refused by every command, which changes nothing and names the step that helps', async () => {
    await using scene = await Scene.start();
    await using today = await Region.start();
    const address = await startAt(LEVEL_MIN - 1, scene.pathOf('data'));
    await using client = await connect(address);
    await client.admin.createTopic({ name: 'own' });
    await today.admin.createTopic({ name: 'orders' });
    await scene.save('backup', { client: today.client });
    const commands: readonly (readonly [role: string, words: string])[] = [
      ['cluster', `snapshot save ${scene.pathOf('refused')} -s ${address}`],
      ['cluster', `snapshot save - -s ${address}`],
      ['cluster', `snapshot save ${scene.pathOf('repository')}/ -s ${address}`],
      ['cluster', `snapshot restore ${scene.pathOf('backup')} -s ${address}`],
      ['source', `mirror --from ${address} --to ${today.url}`],
      ['target', `mirror --from ${today.url} --to ${address}`],
      ['target', `mirror status --to ${address}`],
      ['target', `mirror promote --to ${address}`],
      ['source', `mirror switch --from ${address} --to ${today.url}`],
      ['target', `mirror switch --from ${today.url} --to ${address}`],
      ['source', `mirror reinstate --from ${address} --force`],
    ];
    await Promise.all(
      commands.map(async ([role, words]) => {
        const { code, stdout, stderr } = await logdrive(words.split(' '));
        expect(stderr, words).toMatch(
          new RegExp(`The ${role} is at feature level ${LEVEL_MIN - 1}.*logdrive cluster upgrade`),
        );
        expect([code === 0, stdout.length], words).toEqual([false, 0]);
      }),
    );
    expect(await listOf(client.admin.listTopics())).toMatchObject([{ name: 'own', partitions: [{}] }]);
    expect(await listOf(today.admin.listTopics())).toMatchObject([{ name: 'orders' }]);
    expect(existsSync(scene.pathOf('refused.partial'))).toBe(false);

    await logdriveOk(['cluster', 'upgrade', '-s', address]);
    await logdriveOk(['snapshot', 'save', scene.pathOf('refused'), '-s', address]);
  });

  test.each([LEVEL_MIN - 1, LEVEL_MIN])('at level %i shows it to a user without any permission', async (level) => {
    await using scene = await Scene.start();
    const address = await startAt(level, scene.pathOf('data'));
    await using owner = await connect(address);
    await owner.admin.setUser({ name: 'guest' });
    const { token } = await owner.admin.createToken('guest');
    await using guest = await connect(address, { auth: { token } });
    await expect(guest.admin.overview()).rejects.toMatchObject({ code: 'FORBIDDEN' });
    const outcome = await expectLevelMin(nodePlatform, guest, 'cluster').catch((error: LogError) => error.code);
    expect(outcome).toBe(level < LEVEL_MIN ? 'UNSUPPORTED' : undefined);
  });
});
