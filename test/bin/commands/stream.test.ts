/** `logdrive stream`. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { recordOfJson } from '../../../src/base/record-json.ts';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';
import { Command, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

let client: Client;

beforeAll(async () => {
  await startNode();
  client = await connect(node.httpUrl!);
  await client.admin.createTopic({ name: 'chats', streams: true });
});

afterAll(async () => {
  await client.close();
  await closeAll();
});

const stream = (name: string) => client.topic('chats', utf8).stream(name);

async function run(...words: readonly string[]): Promise<string> {
  return (await logdriveOk(['stream', ...words, '-s', node.httpUrl!])).stdout.toString();
}

const linesOf = (text: string): string[][] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => line.split(/ {2,}/));

test('streams are listed, described, trimmed, closed and deleted', async () => {
  await stream('007').appendBatch(['a', 'b', 'c']);
  await stream('a\nb\u001b').append('x', { close: true });
  expect(linesOf(await run('ls', 'chats')).slice(0, 3)).toEqual([
    ['STREAM', 'PARTITION', 'VERSION', 'STATE', 'WRITTEN', 'ETAG'],
    ['a\\u000ab\\u001b', '0', '4', 'closed', expect.any(String), expect.stringMatching(/-4$/)],
    ['007', '0', '2', 'open', expect.any(String), (await stream('007').info()).etag],
  ]);
  const few = await logdriveOk(['stream', 'list', 'chats', '-n', '1', '--json', '-s', node.httpUrl!]);
  expect(JSON.parse(few.stdout.toString())).toMatchObject([{ stream: 'a\nb\u001b', version: 4, isClosed: true }]);
  expect(few.stderr).toContain('-n N prints more');

  const { etag } = await stream('007').info();
  expect(linesOf(await run('info', 'chats', '007'))).toEqual([
    ['STREAM', 'PARTITION', 'RECORDS', 'EARLIEST', 'VERSION', 'STATE', 'ERASED', 'ETAG'],
    ['007', '0', '3', '0', '2', 'open', '-', etag],
  ]);
  const stale = await logdrive(['stream', 'rm', 'chats', '007', '--if-version', '1-2', '-s', node.httpUrl!]);
  expect(stale).toMatchObject({ code: 8, stderr: expect.stringContaining('VERSION_CONFLICT') });
  expect(JSON.parse(await run('trim', 'chats', '007', '--before', '2', '--json'))).toMatchObject({
    stream: '007',
    records: 1,
    earliest: 2,
    version: 2,
    isDeleted: null,
  });
  const closed = linesOf(await run('close', 'chats', '007', '--if-version', etag))[1];
  expect(closed).toEqual(['007', '0', '1', '2', '6', 'closed', 'not yet', etag.replace(/2$/, '6')]);
  expect(linesOf(await run('rm', 'chats', '007'))[1]).toMatchObject({ 0: '007', 2: '0', 5: 'deleted' });
  expect(await logdrive(['stream', 'close', 'chats', '007', '-s', node.httpUrl!])).toMatchObject({
    code: 7,
    stderr: expect.stringContaining('no stream "007"'),
  });
});

test('a stream is read to its end, or for as long as it grows', async () => {
  const { offset } = await stream('run').appendBatch(['1', '2', '3']);
  expect(await run('read', 'chats', 'run')).toBe('1\n2\n3\n');
  expect(await run('read', 'chats', 'run', '-n', '2', '-f', '%k=%s ')).toBe('run=1 run=2 ');
  const [line] = (await run('read', 'chats', 'run', '--after', String(offset! - 1), '--json')).split('\n');
  expect(JSON.parse(line!)).toMatchObject({ topic: 'chats', offset, key: 'run', value: '3' });

  expect(await run('read', 'chats', 'run', '--after', String(offset))).toBe('');
  expect(await run('read', 'chats', 'run', '--last', '1', '--before', String(offset))).toBe('2\n');
  const bare = ['stream', 'rm', 'chats', 'run', '--if-version', String(offset), '-s', node.httpUrl!];
  expect(await logdrive(bare)).toMatchObject({ code: 2, stderr: expect.stringContaining('takes the etag') });
  expect(await logdrive(['stream', 'read', 'chats', 'rum', '-s', node.httpUrl!])).toMatchObject({
    code: 7,
    stderr: expect.stringContaining('no stream "rum"'),
  });

  const following = new Command(['stream', 'read', 'chats', 'run', '--follow', '-s', node.httpUrl!]);
  await eventually(() => following.stdout.toString() === '1\n2\n3\n', { what: 'the first records' });
  await stream('run').append('4', { close: true });
  expect(await following.finished()).toMatchObject({ code: 0, stdout: Buffer.from('1\n2\n3\n4\n') });

  await stream('open').append('1');
  const stopped = new Command(['stream', 'read', 'chats', 'open', '--follow', '-s', node.httpUrl!]);
  await eventually(() => stopped.stdout.length > 0, { what: 'the first record' });
  stopped.process.kill('SIGINT');
  expect(await stopped.finished()).toMatchObject({ code: 130, stderr: '' });
});

test.each([
  ['consume', 'chats', '-o', 'earliest'],
  ['stream', 'read', 'chats', 'stuck', '--follow'],
])('SIGTERM ends %s also when nobody reads its output', { tags: 'slow' }, async (...words) => {
  await stream('stuck').append('x'.repeat(100_000));
  const stuck = new Command([...words, '-s', node.httpUrl!]);
  const { stdout } = stuck.process;
  stdout.pause();
  await eventually(() => stdout.writableNeedDrain, { what: 'a full pipe' });
  stuck.process.kill('SIGTERM');
  expect((await stuck.finished(10_000)).code).toBe(143);
  stdout.resume();
});

test('an input that continues ends at a record of a closed stream', async () => {
  await stream('shut').append('1', { close: true });
  const producing = new Command(['produce', 'chats', '-k', '=', '-s', node.httpUrl!]);
  for (const value of ['1', '2']) {
    await producing.feed(Buffer.from(`grows=${value}\n`));
    const grown = async () => (await run('read', 'chats', 'grows').catch(() => '')).endsWith(`${value}\n`);
    await eventually(grown, { what: `record ${value}` });
  }
  await producing.feed(Buffer.from('grows=3\nshut=2\ngrows=4\n'));
  // Its standard input stays open.
  expect(await producing.finished()).toMatchObject({
    code: 8,
    stderr: expect.stringContaining('Stream "shut" is closed.'),
  });
});

test('a name behind two dashes may look like a flag', async () => {
  for (const name of ['-V1StGXR8', '--help', '-n', '--']) {
    await stream(name).append('x');
    const words = ['stream', 'read', 'chats', '-f', '%k=%s', '-s', node.httpUrl!, '--', name];
    expect((await logdriveOk(words)).stdout.toString()).toBe(`${name}=x`);
  }
  const many = await logdrive(['stream', 'info', '-s', node.httpUrl!, '--', 'chats', '-n', '-x']);
  expect([many.code, many.stderr]).toEqual([2, expect.stringContaining("unexpected argument '-x'")]);
});

test.each([
  [['trim', 'chats', 'a'], '--before is required'],
  [['trim', 'chats', 'a', '--before', '-1'], '--before must be a whole number'],
  [['read', 'chats', 'a', '--json', '-f', '%s'], '--format cannot be combined with JSON output'],
  [['ls', 'chats', '-n', '0'], '--count must be a whole number of at least 1'],
])('%j is refused', async (words, message) => {
  const { code, stderr } = await logdrive(['stream', ...words, '-s', node.httpUrl!]);
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

test.each([['-e'], ['--group', 'index', '-n', '2']])('consume %s --markers prints a deletion', async (...flags) => {
  const name = `deleted${flags[0]}`;
  await client.admin.createTopic({ name, streams: true });
  const chat = client.topic(name, utf8).stream('ann');
  await chat.append('hello');
  await chat.delete();
  const words = ['consume', name, ...flags, '--markers', '-f', '%k %S %h\\n', '-s', node.httpUrl!];
  expect((await logdriveOk(words)).stdout.toString()).toBe('ann 5 \nann 0 logdrive.stream=delete\n');
});

test('consume reports a deletion by default, in a form that produce refuses', async () => {
  await client.admin.createTopic({ name: 'erased', streams: true });
  const chat = client.topic('erased', utf8).stream('ann');
  await chat.append('hello');
  await chat.delete();
  const consume = (...flags: string[]) => logdriveOk(['consume', 'erased', '-e', ...flags, '-s', node.httpUrl!]);
  const [raw, json, without] = await Promise.all([consume(), consume('--json'), consume('--json', '--no-markers')]);
  expect([raw.stdout.toString(), raw.stderr]).toEqual(['hello\n', expect.stringContaining('"ann" was deleted')]);
  expect(without.stdout.toString()).not.toContain('delete');
  const deletion = JSON.parse(json.stdout.toString().split('\n')[1]!);
  expect([deletion.key, deletion.marker, deletion.headers]).toEqual(['ann', 'delete', {}]);
  expect(() => recordOfJson(deletion)).toThrow('--no-markers');
});
