/** Today's client, backups and mirrors work with the previous release, and refuse a cluster below its feature level. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { runCommand } from '../../bin/run-command.ts';
import { connect, utf8 } from '../../src/client/index.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { testBroker } from '../../src/testing/index.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { BEFORE_PREVIOUS, hasReleased, PREVIOUS, Released } from '../support/released.ts';
import { DAY_MS } from '../tools/backup/support/scene.ts';
import { copy, Region } from '../tools/mirror/support.ts';
import { expectBasics, expectFilled, fill } from './support/backup-data.ts';
import { newFolder, type Side, startNode } from './support/stored-node.ts';

async function commandLineOf(side: Side): Promise<typeof runCommand> {
  return side === 'today' ? runCommand : await (await Released.build(side)).commandLine();
}

async function startRegion(side: Side): Promise<Region> {
  const testing = side === 'today' ? { testBroker } : await (await Released.build(side)).module('logdrive/testing');
  return await Region.start(testing.testBroker);
}

const REMINDER = { name: 'reminder', key: 'ann', value: 'pay', afterMs: DAY_MS, priority: 1 };

/** Adds a named job with options, and a topic that lists a growth. */
async function fillAll({ client }: Pick<Region, 'client'>): Promise<void> {
  await fill(client);
  await (await client.queue('reminders')).enqueue(REMINDER);
  await client.admin.createTopic({ name: 'grown' });
  await client.topic('grown', utf8).append({ key: 'ann', value: 'before' });
  await client.admin.setPartitions('grown', 2);
  await client.topic('grown', utf8).append({ key: 'ann', value: 'after' });
}

async function expectJobAndGrowth({ client }: Region): Promise<void> {
  expect(await (await client.queue('reminders')).enqueue(REMINDER)).toMatchObject({ isNew: false });
  const records = await listOf(client.topic('grown', utf8).subscribe({ from: 'earliest', to: 'tail' }));
  expect(records.map(({ value }) => value)).toEqual(['before', 'after']);
}

describe.runIf(hasReleased).each(['backup', 'repository/'])('a %s', (name) => {
  test.for([
    { source: PREVIOUS, saver: 'today', restorer: 'today', target: 'today' },
    { source: 'today', saver: 'today', restorer: 'today', target: PREVIOUS },
    { source: 'today', saver: PREVIOUS, restorer: PREVIOUS, target: 'today' },
    { source: 'today', saver: 'today', restorer: PREVIOUS, target: PREVIOUS },
  ] as const)(
    'goes from a node of $source through tools of $saver and $restorer to a node of $target',
    async (sides) => {
      await using source = await startRegion(sides.source);
      await using target = await startRegion(sides.target);
      await fillAll(source);
      const path = join(newFolder(), name);
      await logdriveOk(['snapshot', 'save', path, '-s', source.url], { run: await commandLineOf(sides.saver) });
      await logdriveOk(['snapshot', 'restore', path, '-s', target.url], { run: await commandLineOf(sides.restorer) });
      await expectFilled(target.client);
      await expectJobAndGrowth(target);
    },
  );
});

test.runIf(hasReleased).for([
  [PREVIOUS, 'today'],
  ['today', PREVIOUS],
] as const)("today's mirror copies a cluster of %s to one of %s, which is then promoted", async ([from, to]) => {
  await using source = await startRegion(from);
  await using target = await startRegion(to);
  await fillAll(source);
  await copy(source, target, ['orders', 'reminders', 'grown']);
  await target.promote();
  await expectBasics(target.client);
  expect(await target.delayedIds('orders')).toEqual(await source.delayedIds('orders'));
  await expectJobAndGrowth(target);
});

test.runIf(hasReleased)('the client refuses a node of an earlier release, and names the step', async () => {
  await using node = await startNode(BEFORE_PREVIOUS);
  const refusal = { code: 'UNSUPPORTED', message: expect.stringMatching(/upgrade/i) };
  await expect(connect(node.address)).rejects.toMatchObject(refusal);
});

describe.runIf(hasReleased).for([
  { what: 'a node of an earlier release', side: BEFORE_PREVIOUS, config: {}, step: /upgrade/i },
  {
    what: 'the previous release below the lowest level',
    side: PREVIOUS,
    config: { featureLevelMax: LEVEL_MIN - 1 },
    step: /cluster upgrade/,
  },
] as const)('$what', ({ side, config, step }) => {
  async function expectRefusal(...words: string[]): Promise<void> {
    const { code, stderr } = await logdrive(words);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringMatching(step) });
  }

  test('is not saved', async () => {
    await using old = await startNode(side, newFolder(), config);
    await fill(old.client);
    const folder = newFolder();
    for (const name of ['backup', 'repository/'])
      await expectRefusal('snapshot', 'save', join(folder, name), '-s', old.address);
    expect(existsSync(join(folder, 'backup'))).toBe(false);
  });

  test('gets no topic from a restore or a mirror', async () => {
    await using old = await startNode(side, newFolder(), config);
    await using source = await startNode('today');
    await fill(source.client);
    for (const name of ['backup', 'repository/']) {
      const path = join(newFolder(), name);
      await source.command('snapshot', 'save', path);
      await expectRefusal('snapshot', 'restore', path, '-s', old.address);
    }
    await expectRefusal('mirror', '--from', source.address, '--to', old.address);
    expect(await listOf(old.client.admin.listTopics())).toEqual([]);
  });

  test('is not mirrored', async () => {
    await using old = await startNode(side, newFolder(), config);
    await using target = await startNode('today');
    await fill(old.client);
    await expectRefusal('mirror', '--from', old.address, '--to', target.address);
    expect(await listOf(target.client.admin.listTopics())).toEqual([]);
  });
});
