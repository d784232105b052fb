/** `logdrive group`: lists, describes, resets and deletes consumer groups. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from '../../server/support/closing.ts';
import { call, node, startNode } from '../../server/support/real-node.ts';
import { type Finished, logdrive, logdriveOk } from '../../support/command.ts';

const TOPIC = 'orders';

beforeAll(async () => {
  await startNode();
  await logdriveOk(['topic', 'create', TOPIC, '--partitions', '3', '-s', node.httpUrl!]);
  for (const [partition, records] of [100, 50].entries()) {
    const stdin = Array.from({ length: records }, (_, at) => `${at}\n`).join('');
    await logdriveOk(['produce', TOPIC, '-p', String(partition), '-s', node.httpUrl!], { stdin });
  }
});

afterAll(closeAll);

const group = (...words: readonly string[]): Promise<Finished> =>
  logdrive(['group', ...words, '-s', node.httpUrl!, '--output', 'json']);

async function resultOf(...words: readonly string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await group(...words);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"code"')]);
  return JSON.parse(stdout.toString());
}

async function refusalOf(...words: readonly string[]): Promise<{ exitCode: number | null; code: string }> {
  const { code: exitCode, stderr } = await group(...words);
  return { exitCode, code: JSON.parse(stderr).code };
}

async function send(request: string, body: object): Promise<void> {
  const { status, json } = await call(request, body);
  expect(status, JSON.stringify(json)).toBeLessThan(300);
}

/** @param next By partition. */
const save = (name: string, next: readonly number[]): Promise<void> =>
  send(`PUT /v1/groups/${name}/positions`, {
    positions: next.map((offset, partition) => ({ topic: TOPIC, partition, next: offset })),
  });

test('info shows the lag of each partition and of all', async () => {
  await save('reports', [40, 10]);
  const info = await resultOf('info', 'reports');
  expect(info).toMatchObject({
    group: 'reports',
    kind: 'group',
    lag: 100,
    consumers: [],
    partitions: [
      { topic: TOPIC, partition: 0, next: 40, lag: 60, owner: null },
      { topic: TOPIC, partition: 1, next: 10, lag: 40, owner: null },
    ],
  });
  expect(info.savedAtMs).toBeGreaterThan(Date.now() - 60_000);
  const { stdout, stderr } = await logdriveOk(['group', 'info', 'reports', '-s', node.httpUrl!]);
  const text = stdout.toString();
  expect(text).toMatch(/^reports: 0 consumers, lag 100 records, last save \d+s ago\n/);
  expect(text).toMatch(/^orders +1 +10 +40 +\d+s +-$/m);
  expect(stderr).toMatch(/^The oldest unread record of orders is \d+s old\.$/m);
});

test('info shows a failure as text, and the node cuts a long message', async () => {
  const path = 'POST /v1/groups/failing/consumers/c1';
  const { grant } = (await call(path, { topics: [TOPIC], waitMs: 10_000 })).json.partitions[0];
  const failure = { offset: 7, attempt: 2, code: 'E\n', message: '\u001b[2J'.padEnd(5_000, 'x') };
  const failures = [0, 1].map((partition) => ({ topic: TOPIC, partition, grant: grant + partition, failure }));
  await send(path, { topics: [TOPIC], failures });
  const { stderr } = await logdriveOk(['group', 'info', 'failing', '-s', node.httpUrl!]);
  expect(stderr.match(/^In partition.*/gm)).toEqual([
    `In partition 0 of orders, attempt 2 at offset 7 failed with E\\u000a: \\u001b[2J${'x'.repeat(1_020)}`,
  ]);
  await send('DELETE /v1/groups/failing/consumers/c1', {});
});

test.each([
  [{ count: 40, lastOffset: 46 }, 'at offsets 7 to 46', false],
  [{ count: 40, lastOffset: 46, badOffset: 33 }, 'at offset 33', false],
  [{ count: 1, lastOffset: 9, badOffset: 9 }, 'at offset 9', true],
])('info shows the records %o, and offers to skip only a batch of one record', async (records, place, isOffered) => {
  const path = 'POST /v1/groups/stuck/consumers/c1';
  const { grant } = (await call(path, { topics: [TOPIC], waitMs: 10_000 })).json.partitions[0];
  const failure = { offset: 7, records, attempt: 2, code: 'Error' };
  await send(path, { topics: [TOPIC], failures: [{ topic: TOPIC, partition: 0, grant, failure }] });
  const { stderr } = await logdriveOk(['group', 'info', 'stuck', '-s', node.httpUrl!]);
  expect(stderr).toContain(`attempt 2 ${place} failed with Error.`);
  expect(stderr).toMatch(/reportMessages.*giving-up-on-a-record/s);
  const [command] = /logdrive group reset.*/.exec(stderr) ?? [];
  expect(command).toBe(isOffered ? 'logdrive group reset stuck -t orders -p 0 --to 10' : undefined);
  await send('DELETE /v1/groups/stuck/consumers/c1', {});
});

test('reset needs no topic for a group that has one', async () => {
  await save('single', [40, 10]);
  expect(await resultOf('reset', 'single', '--to', 'earliest')).toMatchObject({ topic: TOPIC, dryRun: false });
});

test('reset warns if a group that commits output repeats records', async () => {
  const warns = async (to: string): Promise<boolean> => {
    const { stderr } = await logdriveOk(['group', 'reset', 'copier', '-p', '0', '--to', to, '-s', node.httpUrl!]);
    return stderr.includes('commits output to orders. The output of each record that it repeats is appended again');
  };
  await save('copier', [40]);
  expect(await warns('30')).toBe(false);
  await send('POST /v1/groups/copier/targets', { targets: [TOPIC] });
  expect([await warns('50'), await warns('20')]).toEqual([false, true]);
});

test('set has a group expire, or not any more', async () => {
  await save('previews', [1]);
  for (const [text, expiresAfterMs] of [
    ['7d', 604_800_000],
    ['none', null],
  ] as const) {
    expect((await group('set', 'previews', '--expires-after', text)).code).toBe(0);
    expect(await resultOf('info', 'previews')).toMatchObject({ expiresAfterMs });
  }
  expect(await refusalOf('set', 'unknown', '--expires-after', '1d')).toMatchObject({ code: 'GROUP_NOT_FOUND' });
});

test('reset shows what moves, and moves it unless it is a dry run', async () => {
  await save('billing', [40, 10]);
  const moves = [
    { partition: 0, from: 40, to: 95, repeated: 0, skipped: 55 },
    { partition: 1, from: 10, to: 45, repeated: 0, skipped: 35 },
    { partition: 2, from: null, to: 0, repeated: null, skipped: null },
  ];
  const last = ['reset', 'billing', '--topic', TOPIC, '--to', '-5'];
  expect(await resultOf(...last, '--dry-run')).toEqual({
    group: 'billing',
    topic: TOPIC,
    dryRun: true,
    partitions: moves,
  });
  expect(await resultOf('info', 'billing')).toMatchObject({ partitions: [{ next: 40 }, { next: 10 }] });
  expect(await resultOf(...last)).toMatchObject({ dryRun: false, partitions: moves });
  expect(await resultOf('info', 'billing')).toMatchObject({ partitions: [{ next: 95 }, { next: 45 }, { next: 0 }] });

  expect(await resultOf('reset', 'billing', '-t', TOPIC, '-p', '1', '--to', '2020-01-01')).toMatchObject({
    partitions: [{ partition: 1, from: 45, to: 0, repeated: 45, skipped: 0 }],
  });
  expect(await resultOf('reset', 'billing', '-t', TOPIC, '--to', 'latest')).toMatchObject({
    partitions: [{ to: 100 }, { to: 50 }, { to: 0 }],
  });
});

test('reset creates a group only with --create', async () => {
  const words = ['reset', 'first', '-t', TOPIC, '-p', '0', '--to', '42'];
  expect(await refusalOf(...words)).toEqual({ exitCode: 7, code: 'GROUP_NOT_FOUND' });
  expect(await resultOf(...words, '--create')).toMatchObject({ partitions: [{ from: null, to: 42 }] });
  expect(await resultOf('info', 'first')).toMatchObject({ partitions: [{ partition: 0, next: 42 }] });
  const named = ['reset', 'a\tb', '-t', TOPIC, '--to', 'latest', '--create'];
  expect(await refusalOf(...named)).toEqual({ exitCode: 2, code: 'INVALID' });
});

test('a group with consumers is neither reset nor deleted', async () => {
  await save('busy', [40]);
  await send('POST /v1/groups/busy/consumers/c1', { topics: [TOPIC], waitMs: 5_000 });
  expect(await resultOf('info', 'busy')).toMatchObject({
    consumers: [{ consumer: 'c1', instance: null }],
    partitions: [{ owner: 'c1', next: 40 }, { owner: 'c1' }, { owner: 'c1' }],
  });
  const inUse = { exitCode: 8, code: 'GROUP_IN_USE' };
  for (const mode of [[], ['--dry-run']]) {
    expect(await refusalOf('reset', 'busy', '-t', TOPIC, '--to', 'earliest', ...mode)).toEqual(inUse);
  }
  expect(await refusalOf('rm', 'busy')).toEqual(inUse);
  await send('DELETE /v1/groups/busy/consumers/c1', {});
  await resultOf('reset', 'busy', '-t', TOPIC, '--to', 'earliest');
  expect((await group('rm', 'busy')).code).toBe(0);
  expect(await refusalOf('info', 'busy')).toEqual({ exitCode: 7, code: 'GROUP_NOT_FOUND' });
});

test('a lock is listed, and has no positions to reset', async () => {
  await save('listed', [1, 2]);
  await send('POST /v1/locks/nightly', { owner: 'o1' });
  const groups = (await resultOf('ls')) as unknown as readonly { group: string }[];
  expect(groups.filter((row) => ['listed', 'nightly'].includes(row.group))).toEqual([
    { group: 'listed', kind: 'group', consumers: 0, positions: 2, savedAtMs: expect.any(Number) },
    { group: 'nightly', kind: 'lock', consumers: 1, positions: 0, savedAtMs: null },
  ]);
  expect(await refusalOf('reset', 'nightly', '-t', TOPIC, '--to', 'latest')).toEqual({
    exitCode: 8,
    code: 'WRONG_KIND',
  });
});

test.each([
  [['info', 'missing'], 7, 'GROUP_NOT_FOUND'],
  [['rm', 'missing'], 7, 'GROUP_NOT_FOUND'],
  [['reset', 'missing', '-t', TOPIC, '--to', 'latest'], 7, 'GROUP_NOT_FOUND'],
  [['reset', 'known', '-t', 'missing', '--to', 'latest'], 7, 'TOPIC_NOT_FOUND'],
  [['reset', 'known', '-t', '../x', '--to', 'latest'], 2, 'INVALID'],
  [['reset', 'known', '-t', TOPIC, '-p', '3', '--to', 'latest'], 7, 'PARTITION_NOT_FOUND'],
  [['reset', 'known', '-t', TOPIC, '-p', '1', '--to', '51'], 7, 'OUT_OF_RANGE'],
  [['reset', 'known', '-t', TOPIC, '--to', '8'], 2, 'INVALID'],
  [['reset', 'known', '-t', TOPIC, '--to', 'yesterday'], 2, 'INVALID'],
  [['reset', 'known', '-t', TOPIC], 2, 'INVALID'],
])('%j is refused, and moves nothing', async (words, exitCode, code) => {
  await save('known', [7, 7]);
  expect(await refusalOf(...words)).toEqual({ exitCode, code });
  expect(await resultOf('info', 'known')).toMatchObject({ partitions: [{ next: 7 }, { next: 7 }] });
});

test('info counts the records of partitions without a position apart from the lag', async () => {
  await save('stuck', [40]);
  expect(await resultOf('info', 'stuck')).toMatchObject({ lag: 60, unsaved: 50 });
  const { stdout } = await logdriveOk(['group', 'info', 'stuck', '-s', node.httpUrl!]);
  expect(stdout.toString()).toContain('The lag omits 50 records in partitions without a saved position.');
});
