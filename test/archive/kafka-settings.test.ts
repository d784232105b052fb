/** Kafka's settings of tiered storage. */
// @module-tag slow
import { expect, test } from 'vitest';
import { declarationsOf } from '../../src/client/admin/kafka-declarations.ts';
import { CODES } from '../../src/server/kafka/wire/errors.ts';
import { startNode } from '../server/kafka/support/connect.ts';
import { type Texts, TopicAdmin } from '../server/kafka/support/topic-admin.ts';
import { giveStores } from './support/stores.ts';

const ON = { 'remote.storage.enable': 'true' };
const TIERED = { ...ON, 'local.retention.ms': '1000', 'local.retention.bytes': '-2' };

async function withTopic(settings: Texts) {
  const node = await startNode();
  const { admin } = node.client;
  const topic = new TopicAdmin(await node.connect());
  expect(await topic.create(settings)).toMatchObject({ errorCode: 0 });
  const described = () => admin.describeTopic('t');
  return { ...node, admin, topic, described, archiveOf: async () => (await described()).archive };
}

test('the settings map to the archive, read back as given, and a second run changes nothing', async () => {
  giveStores();
  const { topic, described, archiveOf, log } = await withTopic(TIERED);
  expect(await archiveOf()).toEqual({ localMs: 1_000 });
  for (const [change, archive] of [
    [{ 'local.retention.bytes': '0' }, { localMs: 1_000, localBytes: 1 }],
    [
      { 'local.retention.ms': '-1', 'remote.log.copy.disable': 'TRUE' },
      { localBytes: 1, isPaused: true },
    ],
    [{ 'local.retention.bytes': '-2', 'remote.log.copy.disable': 'false' }, {}],
  ] as const) {
    const wanted = { ...(await topic.own()), ...change };
    expect([await topic.alter(change), await topic.own(), await archiveOf()]).toEqual([0, wanted, archive]);
    const before = await described();
    expect([await topic.replace(wanted), await described()]).toEqual([0, before]);
  }
  expect(declarationsOf(await described()).filter(({ hasEffect }) => !hasEffect)).toEqual([]);
  expect(log()).not.toContain('without effect');
});

test('a change to true turns the archive on with the stored limits, and nothing turns it off', async () => {
  giveStores();
  const { topic, archiveOf } = await withTopic({ 'local.retention.ms': '5' });
  await topic.alter(ON, { validateOnly: true });
  expect(await archiveOf()).toBeUndefined();
  await topic.alter(ON);
  expect(await archiveOf()).toEqual({ localMs: 5 });
  for (const change of [
    { 'remote.storage.enable': 'false' },
    { 'remote.storage.enable': null },
    { 'cleanup.policy': 'compact' },
  ]) {
    expect(await topic.alter(change as Texts)).toBe(CODES.INVALID_CONFIG);
  }
  expect([await topic.replace({}), await topic.own(), await archiveOf()]).toEqual([0, ON, {}]);
});

test("Kafka's clients see what logdrive's API has set, and a replacement keeps it", async () => {
  giveStores();
  const { topic, admin, archiveOf } = await withTopic({ 'remote.storage.enable': 'false' });
  await admin.setArchive('t', { localBytes: 7, isPaused: true });
  const own = { ...ON, 'local.retention.bytes': '7', 'remote.log.copy.disable': 'true' };
  expect(await topic.own()).toEqual(own);
  await topic.replace({ 'retention.ms': '9' });
  expect(await archiveOf()).toEqual({ localBytes: 7, isPaused: true });
});

test('values that 0.9.0 stored stay without effect, also when they are sent again', async () => {
  giveStores();
  const { topic, admin, described, archiveOf, log } = await withTopic({});
  await admin.run('configureTopic', { topic: 't', kafka: { settings: TIERED } });
  expect([await topic.alter(TIERED), await topic.replace(TIERED)]).toEqual([0, 0]);
  expect(await topic.alter({ 'remote.storage.enable': 'True', 'local.retention.ms': '2000' })).toBe(0);
  expect(await archiveOf()).toBeUndefined();
  expect(declarationsOf(await described()).filter(({ hasEffect }) => hasEffect)).toEqual([]);
  expect(log()).toContain('was stored without effect, and still has none');
  await topic.alter({ 'remote.storage.enable': 'false' });
  await topic.alter(ON);
  expect(await archiveOf()).toEqual({ localMs: 2_000 });
});

test.for([
  ['archive.url is not set', undefined, {}],
  ['it is compacted', {}, { 'cleanup.policy': 'compact' }],
] as const)('the settings are stored without effect, and with a warning: %s', async ([cause, stores, more]) => {
  if (stores !== undefined) giveStores(stores);
  const settings = { ...TIERED, ...more };
  const { topic, admin, connect, log } = await withTopic(settings);
  const changed = new TopicAdmin(await connect(), 'orders');
  expect(await changed.alter(settings)).toBe(0);
  expect([await topic.own(), await changed.own()]).toEqual([settings, settings]);
  for (const name of ['t', 'orders']) {
    expect((await admin.describeTopic(name)).archive).toBeUndefined();
    expect(log()).toMatch(new RegExp(`"${name}.": remote.storage.enable is stored without effect.*${cause}`));
  }
});
