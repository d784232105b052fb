/** `logdrive queue`: settings, single jobs and dead letters. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect, Reject, utf8 } from '../../../src/client/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';
import { Command, type Finished, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

beforeAll(async () => {
  await startNode();
  await logdriveOk(['topic', 'create', 'orders', '-s', node.httpUrl!]);
});

afterAll(closeAll);

const queue = (...words: readonly string[]): Promise<Finished> =>
  logdrive(['queue', ...words, '-s', node.httpUrl!, '--output', 'json']);

async function resultOf(...words: readonly string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await queue(...words);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"code"')]);
  return JSON.parse(stdout.toString());
}

test('create finds a queue by the flags that are given, and set changes them', { tags: 'slow' }, async () => {
  const settings = { holdMs: 30_000, ratePerSecond: 50, perKey: 2, paused: null };
  expect(await resultOf('create', 'orders', 'crm', '--rate', '50', '--per-key', '2')).toMatchObject(settings);
  expect(await resultOf('create', 'orders', 'crm')).toMatchObject(settings);
  const { stderr } = await queue('create', 'orders', 'crm', '--rate', '20');
  expect(JSON.parse(stderr)).toMatchObject({ code: 'QUEUE_EXISTS', message: expect.stringContaining('ratePerSecond') });
  const changed = await resultOf('set', 'orders', 'crm', '--rate', 'none', '--hold', '5s', '--paused');
  expect(changed).toMatchObject({ ...settings, holdMs: 5_000, ratePerSecond: null, paused: true });
  expect(await resultOf('set', 'orders', 'crm', '--no-paused')).toMatchObject({ perKey: 2, paused: null });
});

test('create with one argument has the defaults of client.queue()', async () => {
  const created = await resultOf('create', 'bills', '--rate', '5', '--max-crashes', 'none');
  expect(created).toMatchObject({ topic: 'bills', name: 'bills', history: true, retries: 'step', ratePerSecond: 5 });
  await using client = await connect(node.httpUrl!);
  expect((await client.admin.describeQueue('bills', 'bills')).maxCrashes).toBeUndefined();
  expect((await client.admin.describeTopic('bills.dead')).retention.maxAgeMs).toBe(30 * 86_400_000);
  expect(await resultOf('create', 'bills', '--rate', '5')).toMatchObject({ ratePerSecond: 5 });
  for (const flag of ['--rate', '--per-key']) {
    const { stderr } = await queue('create', 'bills', flag, '9');
    expect(JSON.parse(stderr)).toMatchObject({ code: 'QUEUE_EXISTS', message: expect.not.stringContaining('update:') });
  }
  expect((await queue('create', 'letters', '--paused')).stderr).toContain('--paused needs both');
});

test('rates may be fractions, and completed jobs are counted, paged and cleaned', { tags: 'slow' }, async () => {
  await logdriveOk(['topic', 'create', 'pages', '-s', node.httpUrl!]);
  const created = await resultOf('create', 'pages', 'run', '--history', '--rate', '2.5', '--rate-per-key', '3/10m');
  expect(created).toMatchObject({ ratePerSecond: 2.5, ratePerKey: 0.005 });
  const { stdout } = await logdrive(['queue', 'ls', 'pages', '-s', node.httpUrl!]);
  expect(stdout.toString()).toMatch(/150\/m +18\/h/);
  expect(await resultOf('set', 'pages', 'run', '--rate', '6000/m')).toMatchObject({ ratePerSecond: 100 });
  await using client = await connect(node.httpUrl!);
  const pages = client.topic('pages', utf8);
  pages.queue('run').work(({ value }) => value.length);
  for (const value of ['a', 'bb', 'ccc']) await pages.queue('run').result((await pages.enqueue({ value })).id);
  expect(await resultOf('info', 'pages', 'run')).toMatchObject({ completed: 3 });
  const page = await queue('jobs', 'pages', 'run', '--state', 'completed', '--skip', '1', '-n', '1', '--values');
  expect([JSON.parse(page.stdout.toString())].flat()).toMatchObject([{ record: { value: 'bb' }, result: 2 }]);
  expect(await resultOf('clean', 'pages', 'run', '--older-than', '1d')).toMatchObject({ records: 0 });
  expect(await resultOf('clean', 'pages', 'run', '--all')).toMatchObject({ records: 3 });
});

test.each([
  [['set', 'orders', 'crm', '--rate', '0/m'], '--rate must be a rate such as'],
  [['clean', 'orders', 'crm'], 'give one of --job, --older-than and --all'],
  [['jobs', 'orders', 'crm', '--skip', '5'], '--newest and --skip need --state'],
  [['set', 'orders', 'crm'], 'a setting to change is missing'],
  [['set', 'orders', 'crm', '--order', 'name'], "--order can only be key, not 'name'"],
  [['drop', 'orders', 'crm'], '--job or --state is missing'],
  [['jobs', 'orders', 'crm', '--state', 'lost'], '--state must be waiting, running, postponed, dead'],
])('%s is refused', async (words, message) => {
  const { code, stderr } = await queue(...words);
  expect([code, JSON.parse(stderr).message]).toEqual([2, expect.stringContaining(message)]);
});

test.each([
  ['queue ls orders --timeout 30d', "--timeout must be from 1ms to 1d, not '30d'"],
  ['queue work orders mails --job-timeout 0s -- true', "--job-timeout must be from 1ms to 365d, not '0s'"],
  ['consume orders --group mails --session 500ms', "--session must be from 1s to 1h, not '500ms'"],
  ['queue set orders mails --jitter 0.5', "--jitter must be a whole percentage from 0 to 100, not '0.5'"],
  ['queue set orders mails --hold 500ms', "--hold must be from 1s to 1h, not '500ms'"],
  ['webhook orders mails http://127.0.0.1/ --response-timeout 6m', '--response-timeout must be from 1ms to 5m'],
  ['lock mails --session 2h -- true', "--session must be from 1s to 1h, not '2h'"],
])('"%s" is refused with the flag and its range', async (line, message) => {
  const { code, stderr } = await logdrive(line.split(' '), { env: { LOGDRIVE_SERVER: node.httpUrl! } });
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

test('job shows one job by its id or key, and run ends its backoff', { tags: 'slow' }, async () => {
  await using client = await connect(node.httpUrl!);
  const { id: topicId } = await client.admin.createTopic({ name: 'refunds' });
  await client.admin.ensureQueue({ topic: 'refunds', name: 'pay', steps: true, backoffMs: [3_600_000] });
  const refunds = client.topic('refunds', utf8);
  await refunds.append({ key: 'order 7/a', value: 'five euros' });
  const worker = refunds.queue('pay').work(
    async (job) => {
      await job.step('check', () => ({ isValid: true }));
      throw new Error('the bank is closed');
    },
    { onFailed: () => {} },
  );
  const id = `${topicId}-0-0`;
  const hasFailed = async (): Promise<boolean> => {
    const { state, attempts } = await client.admin.getJob('refunds', 'pay', id);
    return state === 'postponed' && attempts?.length === 1;
  };
  await eventually(hasFailed, { what: 'the failed attempt' });
  await worker.drain();

  const text = (await logdriveOk(['queue', 'job', 'refunds', 'pay', id, '-s', node.httpUrl!])).stdout.toString();
  for (const line of [
    /^State +postponed$/m,
    /^Key +order 7\/a$/m,
    /^Value +five euros$/m,
    /^Delivery 1 failed at .*:\n {2}Error: the bank is closed\n +at /m,
    /step +check +\{"isValid":true\}$/m,
  ])
    expect(text).toMatch(line);
  const job = { job: id, key: 'order 7/a', state: 'postponed', error: 'the bank is closed' };
  expect(await resultOf('job', 'refunds', 'pay', 'order 7/a', '--by-key')).toMatchObject(job);
  expect(await resultOf('jobs', 'refunds', 'pay', '--key', 'order 7/a')).toMatchObject([job]);
  expect(await resultOf('jobs', 'refunds', 'pay', '--key', 'order 7/a', '--state', 'dead')).toEqual([]);
  const route = `${node.httpUrl}/v1/topics/refunds/queues/pay`;
  expect(await (await fetch(`${route}/jobs/${id}`)).json()).toMatchObject(job);
  expect(await (await fetch(`${route}/search?key=order%207%2Fa`)).json()).toMatchObject({ jobs: [job] });

  expect((await queue('run', 'refunds', 'pay', id)).code).toBe(0);
  expect(await queue('run', 'refunds', 'pay', id)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('not postponed'),
  });
  expect((await queue('job', 'refunds', 'pay', `${topicId}-0-1`)).code).toBe(7);
});

test('result waits for a job, which job and jobs then show as finished', { tags: 'slow' }, async () => {
  await using client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'exports', streams: true });
  expect(await resultOf('create', 'exports', 'run', '--history')).toMatchObject({ history: true });
  const topic = client.topic('exports', utf8);
  const { id } = await topic.enqueue({ name: 'may', value: 'rows' });
  await using _worker = topic.queue('run').work(() => ({ rows: 3 }));
  expect(await resultOf('result', 'exports', 'run', '--name', 'may')).toMatchObject({ result: { rows: 3 } });
  const textOf = async (...words: string[]) =>
    (await logdriveOk(['queue', ...words, '-s', node.httpUrl!])).stdout.toString();
  expect(await textOf('result', 'exports', 'run', '--job', id)).toBe('{"rows":3}\n');
  expect(await textOf('job', 'exports', 'run', id)).toMatch(/^Result +\{"rows":3\}$/m);
  await eventually(async () => (await textOf('jobs', 'exports', 'run', '--state', 'finished')).includes(id), {
    what: 'the history',
  });
  expect((await queue('result', 'exports', 'run')).code).toBe(2);
  expect(await resultOf('set', 'exports', 'run', '--no-history')).toMatchObject({ history: null });
  expect(await resultOf('set', 'exports', 'run', '--jitter', '25%')).toMatchObject({ jitterPercent: 25 });
  expect(await resultOf('set', 'exports', 'run', '--jitter', '0')).toMatchObject({ jitterPercent: null });
  const retrying = async (retries: string, maxCrashes: string) =>
    await resultOf('set', 'exports', 'run', '--retries', retries, '--max-crashes', maxCrashes);
  expect(await retrying('step', '3')).toMatchObject({ retries: 'step', maxCrashes: 3 });
  expect(await retrying('job', 'none')).toMatchObject({ retries: null, maxCrashes: null });
});

test('jobs escapes the control characters of an error', { tags: 'slow' }, async () => {
  await using client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'builds' });
  await client.admin.ensureQueue({ topic: 'builds', name: 'run' });
  const builds = client.topic('builds', utf8);
  await builds.append({ value: 'main' });
  for await (const job of builds.queue('run').jobs()) {
    await job.retry({ afterMs: 3_600_000, reason: 'failed:\n\u001b[31m2 tests' });
    break;
  }
  const { stdout } = await logdriveOk(['queue', 'jobs', 'builds', 'run', '-s', node.httpUrl!]);
  expect(stdout.toString()).toContain('failed:\\u000a\\u001b[31m2 tests');
});

test('drop counts its jobs first, and does not take a part of an error for the whole', { tags: 'slow' }, async () => {
  await using client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'calls' });
  await client.admin.ensureQueue({ topic: 'calls', name: 'ring' });
  const calls = client.topic('calls', utf8);
  const worker = calls.queue('ring').work(({ value }) => Promise.reject(new Reject(value)), { onFailed: () => {} });
  const dead = async () => (await client.admin.describeQueue('calls', 'ring')).partitions[0]!.dead;
  await calls.appendBatch(['timeout', 'db lock timeout', 'busy'].map((value) => ({ value })));
  await eventually(async () => (await dead()) === 3, { what: 'the dead jobs' });
  const drop = ['drop', 'calls', 'ring', '--state', 'dead'];
  expect(await queue(...drop, '--reason', 'timeout', '--yes')).toMatchObject({ code: 2 });
  expect(await queue('redrive', 'calls', 'ring', '--reason', 'timeout')).toMatchObject({ code: 2 });
  expect(await resultOf(...drop, '--error', 'timeout')).toMatchObject({ records: 1 });

  const command = new Command(['queue', ...drop, '-s', node.httpUrl!]);
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => command.stderr.includes('Drop 2 dead jobs?'), { what: 'the prompt' });
  await calls.append({ value: 'later' });
  await eventually(async () => (await dead()) === 3, { what: 'the later job' });
  command.process.stdin.end('ring\n');
  expect(await command.finished()).toMatchObject({ code: 0 });
  expect(await dead()).toBe(1);

  // The list has only the start of a long error, so the nodes compare the dead letter.
  await calls.append({ value: `${'x'.repeat(600)} timeout` });
  await eventually(async () => (await dead()) === 2, { what: 'the job with the long error' });
  expect(await resultOf(...drop, '--error', 'timeout')).toMatchObject({ records: 0 });
  expect(await resultOf(...drop, '--error', `${'x'.repeat(600)} timeout`)).toMatchObject({ records: 1 });
  await worker.drain();
});

test('topic set asks on a terminal before a lower retention deletes records', { tags: 'slow' }, async () => {
  await using client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'kept' });
  await client.topic('kept', utf8).appendBatch([{ value: 'a' }, { value: 'b' }, { value: 'c' }]);
  const command = new Command(['topic', 'set', 'kept', '--retention-records', '1', '-s', node.httpUrl!]);
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => /2 of 3 records.*Type the name/s.test(command.stderr), { what: 'the prompt' });
  command.process.stdin.end('no\n');
  expect(await command.finished()).toMatchObject({ code: 2 });
  expect((await client.admin.describeTopic('kept')).retention.maxRecords).toBeUndefined();
});
