/** `logdrive produce` reports exactly what is in the log. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';
import { Command, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const RECORD_BYTES_MAX = 2048;

let server: readonly string[];

beforeAll(async () => {
  await startNode({ limits: { recordBytesMax: RECORD_BYTES_MAX } });
  server = ['-s', node.httpUrl!];
});

afterAll(closeAll);

let topics = 0;
async function newTopic(): Promise<string> {
  const topic = `topic-${topics++}`;
  await logdriveOk(['topic', 'create', topic, ...server]);
  return topic;
}

async function recordsOf(topic: string): Promise<string> {
  return (await logdriveOk(['consume', topic, '-e', ...server])).stdout.toString();
}

test.each(['a\n', 'a\nb\n'])('%j for a missing partition is refused and not counted', async (stdin) => {
  const topic = await newTopic();
  const finished = await logdrive(['produce', topic, '-p', '9', ...server], { stdin });
  expect([finished.code, finished.stdout.toString()]).toEqual([7, '']);
  expect(finished.stderr).toContain('PARTITION_NOT_FOUND');
});

test('a single record with too large headers is refused', async () => {
  const topic = await newTopic();
  const headers = Array.from({ length: 65 }, (_, at) => ['-H', `h${at}=1`]).flat();
  const finished = await logdrive(['produce', topic, ...headers, ...server], { stdin: 'a\n' });
  expect([finished.code, finished.stdout.toString()]).toEqual([2, '']);
  expect(finished.stderr).toContain('at most 64 headers');
});

test('names each line above the limit of the node, and appends all others', async () => {
  const long = 'x'.repeat(RECORD_BYTES_MAX + 1);
  for (const [stdin, line, kept] of [
    [`${long}\n`, 1, ''],
    [`${long}\nb\nc\n`, 1, 'b\nc\n'],
    [`a\n${long}\nc\n`, 2, 'a\nc\n'],
  ] as const) {
    const topic = await newTopic();
    const finished = await logdrive(['produce', topic, ...server, '--output', 'json'], { stdin });
    expect(finished.code).toBe(2);
    expect(JSON.parse(finished.stderr)).toMatchObject({
      code: 'TOO_LARGE',
      details: { line, limitBytes: RECORD_BYTES_MAX, actualBytes: RECORD_BYTES_MAX + 1 },
    });
    const records = kept.length / 2;
    expect(JSON.parse(finished.stdout.toString())).toMatchObject({
      records,
      rejected: 1,
      firstOffset: records === 0 ? null : 0,
      lastOffset: records === 0 ? null : 1,
    });
    expect(await recordsOf(topic)).toBe(kept);
  }
});

test('ends as soon as records can no longer be appended', async () => {
  const topic = await newTopic();
  const producing = new Command(['produce', topic, ...server]);
  await producing.feed(Buffer.from('one\n'));
  await eventually(async () => (await recordsOf(topic)) === 'one\n', { what: 'the first record' });
  await logdriveOk(['topic', 'rm', topic, '--yes', ...server]);
  await producing.feed(Buffer.from('two\n'));
  // Its standard input stays open.
  const finished = await producing.finished();
  expect([finished.code, finished.stdout.toString()]).toEqual([7, '']);
  expect(finished.stderr).toContain('2 records read; the last acknowledged one has offset 0 in partition 0');
  expect(finished.stderr).toContain('TOPIC_NOT_FOUND');
});

test('removes Windows line ends, but not with the whole input as one record', async () => {
  const stdin = '\ufeffa\r\nb\r\n';
  const lines = await newTopic();
  for (const flags of [[], ['--crlf'], ['--no-crlf']])
    await logdriveOk(['produce', lines, ...flags, ...server], { stdin });
  expect(await recordsOf(lines)).toBe('a\nb\na\nb\na\r\nb\r\n');
  const whole = await newTopic();
  await logdriveOk(['produce', whole, '--whole', ...server], { stdin });
  expect(await recordsOf(whole)).toBe(`${stdin}\n`);
  await logdriveOk(['produce', whole, '--whole', ...server], { stdin: 'c\r' });
  expect(await recordsOf(whole)).toBe(`${stdin}\nc\r\n`);
  const refused = await logdrive(['produce', whole, ...server], { stdin: Buffer.from(stdin, 'utf16le') });
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('UTF-16')]);
});

test('accepts the output of consume --json, and names invalid lines', async () => {
  const [from, to] = [await newTopic(), await newTopic()];
  const headers = ['-H', 'a=1', '-H', 'a=2'];
  await logdriveOk(['produce', from, '-k', ':', ...headers, ...server], { stdin: Buffer.from([107, 58, 255, 10, 10]) });
  const read = async (topic: string): Promise<unknown[]> => {
    const { stdout } = await logdriveOk(['consume', topic, '-e', '--json', ...server]);
    return stdout
      .toString()
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
  };
  const records = (await read(from)) as Record<string, unknown>[];
  expect(records).toMatchObject([
    { key: 'k', valueBase64: '/w==' },
    { key: null, value: '' },
  ]);
  const stdin = `${records.map((record) => JSON.stringify(record)).join('\r\n\r\n')}\n{"value":"x","ky":"k"}\n`;
  const finished = await logdrive(['produce', to, '--json', ...server], { stdin });
  expect([finished.code, finished.stderr]).toEqual([2, expect.stringMatching(/line 4 .*"ky"/)]);
  const appended = { topic: to, appendTime: expect.any(Number) };
  expect(await read(to)).toEqual(records.map((record) => ({ ...record, ...appended })));
});

test('enqueues a named job once, which the queue commands find and drop', async () => {
  const run = async (words: string, stdin = '') =>
    JSON.parse((await logdriveOk([...words.split(' '), '--output', 'json', ...server], { stdin })).stdout.toString());
  const first = await run('produce mails --create --name order-7', 'a\n');
  expect(await run('produce mails --name order-7', 'b\n')).toEqual({ ...first, isNew: false });
  const { id } = await run('produce mails --name order-7 --after 1d --replace', 'c\n');
  expect(await run('queue create mails send --concurrency 5')).toMatchObject({ concurrency: 5 });
  expect(await run('queue job mails send order-7 --by-name')).toMatchObject({ job: id, state: 'postponed' });
  expect(await run('queue drop mails send --name order-7')).toMatchObject({ records: 1 });
  for (const stdin of ['', 'd\ne\n']) {
    expect((await logdrive(['produce', 'mails', '--name', 'order-8', ...server], { stdin })).code).toBe(2);
  }
  expect(await recordsOf('mails')).toBe('a\nc\n');
});

test('enqueues a job with the same name again once the first has ended', async () => {
  const words = ['produce', 'reports', '--name', 'nightly', '--create', '--output', 'json', ...server];
  const enqueue = async (stdin: string) => JSON.parse((await logdriveOk(words, { stdin })).stdout.toString());
  const first = await enqueue('monday\n');
  await logdriveOk(['queue', 'create', 'reports', 'build', ...server]);
  expect(await enqueue('too early\n')).toEqual({ ...first, isNew: false });
  await using client = await connect(server[1]!);
  for await (const job of client.topic('reports').queue('build').jobs()) {
    await job.ack();
    break;
  }
  expect(await enqueue('tuesday\n')).toMatchObject({ isNew: true });
  expect(await recordsOf('reports')).toBe('monday\ntuesday\n');
});

test('the flags of a job combine, and the queue commands find its name with its key', async () => {
  const run = async (words: string, stdin = ''): Promise<string> =>
    (await logdriveOk([...words.split(' '), ...server], { stdin })).stdout.toString();
  const flags = '--key ada --name hello --keep-name 1h --after 400d --priority 5 --max-deliveries 2 --backoff 5s,1m';
  expect(await run(`produce greetings --create ${flags}`, 'a\n')).toMatch(/^Enqueued job/);
  expect(JSON.parse(await run('topic info greetings --output json')).streams).not.toBe(true);
  expect(await run('produce greetings -k : --name hello', 'ada:b\n')).toMatch(/has this name already/);
  expect(await run('produce greetings --key bob --name hello --at 2020-01-01', 'c\n')).toMatch(/^Enqueued job/);
  await run('queue create greetings send --steps');
  expect(await run('queue job greetings send hello --by-name --key ada')).toMatch(
    /Name +hello\n.*Priority +5\nAttempts +at most 2\nBackoff +5s, 1m\n/s,
  );
  await run('queue answer greetings send hello approval true --by-name --key ada');
  expect(await run('queue drop greetings send --name hello --key ada')).toBe('Dropped 1 job.\n');
  const result = await logdrive([...'queue result greetings send --name hello --key ada'.split(' '), ...server]);
  expect(result.stderr).toContain('JOB_FAILED');
});

test.each([
  ['produce mails --keep-name 1h', '--keep-name needs --name'],
  ['produce mails --after 1h --at 2030-01-01', '--at cannot be combined with --after'],
  ['produce mails --priority 32', '--priority must be from 0 to 31'],
  ['produce mails --key a -k :', '--key cannot be combined with a key in the input'],
  ['queue drop mails send --state dead --key a', '--key needs --name'],
  ['queue job mails send 1-0-0 --key a', '--key needs --by-name'],
])('`%s` is refused', async (words, message) => {
  const { code, stderr } = await logdrive([...words.split(' '), ...server], { stdin: 'b:c\n' });
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

test.each([
  [['-k', ':'], 'a:1\n2\nc:3\n'],
  [['--json'], '{"key":"a","value":"1"}\n{"value":"2"}\n{"key":"c","value":"3"}\n'],
])('with %j, a line without a key is skipped on a compacted topic', async (flags, stdin) => {
  const topic = `topic-${topics++}`;
  await logdriveOk(['topic', 'create', topic, '--compact', ...server]);
  const { code, stderr } = await logdrive(['produce', topic, ...flags, ...server], { stdin });
  expect([code, stderr]).toEqual([2, expect.stringContaining('line 2 is not a valid record: it has no key')]);
  expect(await recordsOf(topic)).toBe('1\n3\n');
});

test('--compression stores fewer bytes, and `topic info` shows both sizes', async () => {
  const topic = await newTopic();
  const stdin = Array.from({ length: 2_000 }, (_, at) => `order ${at} was paid by card, and is on its way\n`).join('');
  await logdriveOk(['produce', topic, '--compression', 'gzip', ...server], { stdin });
  expect(await recordsOf(topic)).toBe(stdin);
  const info = await logdriveOk(['topic', 'info', topic, '--output', 'json', ...server]);
  const [{ storedBytes, diskBytes }] = JSON.parse(info.stdout.toString()).partitions;
  expect(storedBytes).toBeGreaterThan(stdin.length);
  expect(diskBytes).toBeLessThan(stdin.length / 3);
});

test.each(['lz4', 'gzip --name a'])('--compression %s is refused', async (words) => {
  const finished = await logdrive(['produce', 'any', '--compression', ...words.split(' '), ...server], { stdin: 'a' });
  expect([finished.code, finished.stderr]).toEqual([2, expect.stringContaining('--compression')]);
});
