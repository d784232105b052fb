/** The positions of groups that commit output, while the copies of their targets lag. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Client, LogError, nodePlatform } from '../../../src/client/index.ts';
import { FAILED_ROUNDS_MAX } from '../../../src/tools/mirror/held-export.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { logdriveOk } from '../../support/command.ts';
import { commit, createPipeline, join, positionIn, targetsIn } from '../pipelines.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, QUICK, Region, until, withoutRecords } from './support.ts';

const TOPICS = ['orders', 'invoices'];
const ROUND_MS = 200;
const FAST = { stateMs: ROUND_MS, pollMs: 40 };
const MAY_LACK = 'orders: group billing commits output to invoices, which may lack some of it in this cluster.';

/** A source whose reads of some topics return no record at or after an offset, as on a slow link. */
class Link {
  readonly ends = new Map<string, number>();

  readonly source = (client: Client): Client =>
    intercepted(client, async (method, [topic, options], call) => {
      if (method !== 'readBatches') return await call();
      const { from } = options as { readonly from: { readonly offset: number } };
      const read = (await call()) as { readonly batches: readonly unknown[] };
      const end = this.ends.get(topic as string);
      if (end === undefined) return read;
      // Each batch of these tests has one record.
      const batches = read.batches.slice(0, Math.max(0, end - from.offset));
      return { ...read, batches, nextOffset: from.offset + batches.length };
    });
}

function withoutPermission(client: Client): Client {
  return intercepted(client, (method, [topic], call) =>
    method === 'describeTopic' && topic === 'invoices' ? Promise.reject(new LogError('FORBIDDEN')) : call(),
  );
}

async function regions(...others: readonly string[]) {
  const [eu, us] = [await Region.start(), await Region.start()];
  await createPipeline(eu.client, ['invoices', ...others]);
  const dispose = async (): Promise<void> => {
    for (const region of [eu, us]) await region[Symbol.asyncDispose]();
  };
  return { eu, us, link: new Link(), [Symbol.asyncDispose]: dispose };
}

const someRounds = (): Promise<void> => sleep(4 * ROUND_MS);
const isAt = ({ client }: Region, next: number, group?: string): Promise<unknown> =>
  until(`position ${next}`, async () => (await positionIn(client, group)) === next);

function switchTo(from: Region, to: Region, options: { source?: Client; force?: boolean } = {}) {
  const sides = { source: from.client, target: to.client, topics: ['*'], timeoutMs: 30_000, ...options };
  const warn = (line: string): void => void to.warnings.push(line);
  return switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => undefined, warn });
}

test('a group starts at the first record until its output is copied, and other groups do not wait', async () => {
  await using scene = await regions('mails');
  const { eu, us, link } = scene;
  await commit(eu.client);
  await commit(eu.client, { group: 'mailing', targets: ['mails'] });
  await eu.admin.savePositions('report', [{ topic: 'orders', partition: 0, next: 3 }]);
  link.ends.set('invoices', 0);
  await using _mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await isAt(us, 3, 'report');
  await isAt(us, 1, 'mailing');
  await someRounds();
  await us.promote();
  expect([await positionIn(us.client), await targetsIn(us.client)]).toEqual([0, ['invoices']]);
});

test('positions follow a target that always lags, and the recovery point follows the positions', async () => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await commit(eu.client);
  await copy(eu, us, TOPICS);
  link.ends.set('invoices', 1);
  const beforeMs = Date.now();
  await commit(eu.client);
  await using mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await someRounds();
  const recoveryMs = async () => (await us.status()).find(({ topic }) => topic === 'orders')!.recoveryPointMs!;
  expect(await positionIn(us.client)).toBe(1);
  expect(await recoveryMs()).toBeLessThanOrEqual(beforeMs);

  await commit(eu.client);
  await someRounds();
  link.ends.set('invoices', 2);
  await someRounds();
  expect(await positionIn(us.client)).toBe(2);
  expect(await recoveryMs()).toBeGreaterThan(beforeMs);
  link.ends.clear();
  await mirror.round(...TOPICS);
  await us.promote();
  expect([await positionIn(us.client), us.warnings]).toEqual([3, []]);
});

test('two stages in a cycle each wait only for their own target', async () => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await commit(eu.client);
  await commit(eu.client, { group: 'refunds', input: 'invoices', targets: ['orders'] });
  link.ends.set('orders', 3);
  await using mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await isAt(us, 1);
  expect(await positionIn(us.client, 'refunds')).toBe(0);
  link.ends.clear();
  await mirror.round(...TOPICS);
  expect(await positionIn(us.client, 'refunds')).toBe(1);
});

test('a stage waits for the next stage if a trim has overtaken the topic between them', async () => {
  await using scene = await regions('mails');
  const { eu, us, link } = scene;
  const next = { group: 'mailing', input: 'invoices', targets: ['mails'] };
  for (const stage of [{}, next]) await commit(eu.client, stage);
  await copy(eu, us, [...TOPICS, 'mails']);
  for (const stage of [{}, next, {}]) await commit(eu.client, stage);
  await eu.admin.trim('invoices', 2);
  link.ends.set('mails', 1);
  await using _mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await someRounds();
  // Only `orders` can still produce the second mail.
  expect([await positionIn(us.client), await positionIn(us.client, 'mailing')]).toEqual([1, 1]);
  link.ends.clear();
  await isAt(us, 3);
});

test('a position waits for as long as the copy of its target fails', async () => {
  await using scene = await regions();
  const { eu, us } = scene;
  await commit(eu.client);
  let isFailing = true;
  await using _mirror = new Mirror(eu, us, { ...FAST, source: withoutRecords('invoices', () => isFailing) });
  await sleep(2 * FAILED_ROUNDS_MAX * ROUND_MS);
  expect(await positionIn(us.client)).toBe(0);
  isFailing = false;
  await isAt(us, 1);
});

test('a cycle whose topics are both trimmed past their copies does not deadlock', async () => {
  await using scene = await regions();
  const { eu, us } = scene;
  const back = { group: 'refunds', input: 'invoices', targets: ['orders'] };
  for (const stage of [{}, back]) await commit(eu.client, stage);
  await copy(eu, us, TOPICS);
  for (const stage of [{}, back, {}, back, {}, back, {}, back]) await commit(eu.client, stage);
  for (const topic of TOPICS) await eu.admin.trim(topic, 5);
  await copy(eu, us, TOPICS, FAST);
  expect([await positionIn(us.client), await positionIn(us.client, 'refunds')]).toEqual([5, 5]);
});

test('a position waits for a partition that its target has gained, and for a delayed job', async () => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await eu.admin.ensureQueue({ topic: 'invoices', name: 'send', deadLetters: false });
  await commit(eu.client);
  await using mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await mirror.round(...TOPICS);
  link.ends.set('invoices', 0);
  await eu.admin.setPartitions('invoices', 2);
  await commit(eu.client, { fields: { key: 'd', afterMs: HOUR_MS } });
  expect((await eu.client.topic('invoices').tail(1)).offset).toBe(1);
  await someRounds();
  expect(await positionIn(us.client)).toBe(1);
  link.ends.clear();
  await isAt(us, 2);
  await us.promote();
  const jobs = async () => await listOf(us.admin.listJobs('invoices', 'send'));
  await until('the delayed job', async () => (await jobs()).some(({ partition }) => partition === 1));
});

test.each([
  ['has the trimmed records', 0],
  ['is overtaken', 2],
])('an input that %s keeps them until their output is copied', async (_, uncopied) => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await commit(eu.client);
  await copy(eu, us, TOPICS);
  await eu.append('orders', ...['d', 'e'].slice(0, uncopied));
  for (let left = 2 + uncopied; left > 0; left--) await commit(eu.client);
  await eu.append('orders', 'last');
  await eu.admin.trim('orders', 3 + uncopied);
  link.ends.set('invoices', 1);
  await using _mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await someRounds();
  await us.promote();
  expect([await positionIn(us.client), await us.values('orders')]).toEqual([1, ['a', 'b', 'c', 'last']]);
});

test('a failback knows the targets of an idle group, and replaces the position that the old region had', async () => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await commit(eu.client);
  await copy(eu, us, TOPICS);
  await us.promote();
  await eu.admin.deleteTopic('invoices');
  link.ends.set('invoices', 0);
  await using mirror = new Mirror(us, eu, { ...FAST, source: link.source });
  await isAt(eu, 0);
  link.ends.clear();
  await mirror.round(...TOPICS);
  expect(await positionIn(eu.client)).toBe(1);
});

test.each([
  { why: 'this mirror does not copy it', topics: ['orders'] },
  { why: 'it was deleted in the source', prepare: (eu: Region) => eu.admin.deleteTopic('invoices') },
  {
    why: 'its copy is stopped',
    prepare: (_: Region, us: Region) => us.admin.createTopic({ name: 'invoices', partitions: 2 }),
  },
  { why: 'its copy is stopped', source: withoutPermission },
])('a target holds nothing if $why, and gets one warning', async ({ why, prepare, ...options }) => {
  await using scene = await regions();
  const { eu, us } = scene;
  await commit(eu.client);
  await prepare?.(eu, us);
  const startMs = Date.now();
  await using mirror = new Mirror(eu, us, { ...FAST, ...options });
  await isAt(us, 1);
  expect(Date.now() - startMs).toBeLessThan(5 * ROUND_MS);
  await someRounds();
  expect(mirror.log.split(`do not wait for the output in topic "invoices", because ${why}.`)).toHaveLength(2);
  await us.promote();
  expect(us.warnings.some((line) => line.startsWith(MAY_LACK))).toBe(!why.includes('deleted'));
});

test('a promotion warns if the copy that had the output was replaced', async () => {
  await using scene = await regions();
  const { eu, us, link } = scene;
  await commit(eu.client);
  await copy(eu, us, TOPICS);
  await us.admin.deleteTopic('invoices');
  link.ends.set('invoices', 0);
  await using _mirror = new Mirror(eu, us, { ...FAST, source: link.source });
  await someRounds();
  await us.promote();
  expect(us.warnings).toContainEqual(expect.stringContaining(MAY_LACK));
});

test('the status names a group with output while it has a standby on the copy', async () => {
  await using scene = await regions();
  const { eu, us } = scene;
  await commit(eu.client);
  await eu.admin.savePositions('report', [{ topic: 'orders', partition: 0, next: 1 }]);
  await using _mirror = new Mirror(eu, us, FAST);
  const isHealthy = async (): Promise<boolean> => (await us.status()).every(({ problem }) => problem === undefined);
  await isAt(us, 1);
  await Promise.all([join(us.client), join(us.client, 'report')]);
  await until('the problem', async () => {
    const { problem, lagRecords } = (await us.status()).find(({ topic }) => topic === 'orders')!;
    return problem?.includes('have members in the target: "billing".') === true && lagRecords === 0;
  });
  await us.admin.run('removeConsumer', { group: 'billing', consumer: 'c1' });
  await until('a healthy status', isHealthy);
});

describe('a switch', () => {
  test('fails before it demotes anything while a group with output has a standby, unless it is forced', async () => {
    await using scene = await regions();
    const { eu, us } = scene;
    await commit(eu.client);
    await using mirror = new Mirror(eu, us);
    await mirror.round(...TOPICS);
    await join(us.client);
    await expect(switchTo(eu, us)).rejects.toMatchObject({ code: 'GROUP_IN_USE', message: /"billing"/ });
    expect((await eu.admin.describeTopic('orders')).demotionEpoch).toBeUndefined();
    const flags = ['--from', eu.url, '--to', us.url, '--force', '--output', 'json'];
    const { stdout, stderr } = await logdriveOk(['mirror', 'switch', ...flags]);
    expect(String(stderr)).toContain('orders: group billing has members in the target');
    const warning = 'group billing has kept its positions in the target, so it can repeat its committed output.';
    expect(JSON.parse(String(stdout)).flatMap(({ warnings }: { warnings: string[] }) => warnings)).toEqual([warning]);
    expect(String(stderr)).toContain(warning);
  });

  test('reinstates its topics if the standby joins after the demotion', async () => {
    await using scene = await regions();
    const { eu, us } = scene;
    await commit(eu.client);
    await using mirror = new Mirror(eu, us);
    await mirror.round(...TOPICS);
    const source = intercepted(eu.client, async (_, [operation], call) => {
      if (operation === 'setDemotion') await join(us.client);
      return await call();
    });
    await expect(switchTo(eu, us, { source })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
    await eu.append('orders', 'still writable');
  });

  test('only warns of other copied groups, and ignores local groups and members on other topics', async () => {
    await using scene = await regions();
    const { eu, us } = scene;
    await commit(eu.client);
    await eu.admin.savePositions('report', [{ topic: 'orders', partition: 0, next: 1 }]);
    await using mirror = new Mirror(eu, us);
    await mirror.round(...TOPICS);
    await us.admin.createTopic({ name: 'local' });
    await Promise.all([join(us.client, 'report'), join(us.client, 'own'), join(us.client, 'billing', 'local')]);
    await switchTo(eu, us);
    expect(us.warnings.filter((line) => line.includes('has members'))).toEqual([
      'orders: group report has members in the target, so it keeps its positions there and may repeat records.',
    ]);
  });
});
