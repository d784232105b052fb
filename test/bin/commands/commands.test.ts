/** Input, output and exit codes of commands. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { closeAll } from '../../server/support/closing.ts';
import { call, node, startNode } from '../../server/support/real-node.ts';
import { Command, type Finished, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const RECORD_BYTES_MAX = 1024 * 1024;

let server: readonly string[];

beforeAll(async () => {
  await startNode();
  server = ['-s', node.httpUrl!];
});

afterAll(async () => {
  await closeAll();
});

let topics = 0;
/** A topic of its own for each test. */
const newTopic = (): string => `topic-${topics++}`;

const produce = (topic: string, stdin: string | Uint8Array, ...words: readonly string[]): Promise<Finished> =>
  logdriveOk(['produce', topic, '--create', ...server, ...words], { stdin });
const consume = async (topic: string, ...words: readonly string[]): Promise<string> =>
  (await logdriveOk(['consume', topic, ...server, '-e', '-o', 'earliest', ...words])).stdout.toString('latin1');

describe('produce', () => {
  test('with --no-crlf, appends each line unchanged: empty ones, any bytes, a last one without a line break', {
    tags: 'slow',
  }, async () => {
    const topic = newTopic();
    const input = Buffer.from('one\n\n\r\n\0\xff\xc3\n\u0085 two \ntail', 'latin1');
    await produce(topic, input, '--no-crlf');
    expect(await consume(topic)).toBe(`${input.toString('latin1')}\n`);
    const lengths = await consume(topic, '-f', '%o:%S:%K ');
    expect(lengths).toBe('0:3:-1 1:0:-1 2:1:-1 3:3:-1 4:6:-1 5:4:-1 ');
  });

  test('ends with a summary: a line of text, or an object with --json', async () => {
    const topic = newTopic();
    const forPeople = await produce(topic, 'a\nbc\n');
    expect(forPeople.stdout.toString().trimEnd().split('\n')).toHaveLength(1);
    expect(forPeople.stdout.toString()).toMatch(/2 records/);
    const { stdout } = await produce(topic, 'def\n', '--output', 'json');
    expect(JSON.parse(stdout.toString())).toMatchObject({
      topic,
      records: 1,
      bytes: 3,
      firstOffset: 2,
      lastOffset: 2,
      elapsedMs: expect.any(Number),
    });
  });

  test('reports that an empty input appended nothing', async () => {
    const topic = newTopic();
    const { stdout } = await produce(topic, '', '--output', 'json');
    expect(JSON.parse(stdout.toString())).toMatchObject({ records: 0, bytes: 0, firstOffset: null, lastOffset: null });
    expect(await consume(topic)).toBe('');
  });

  test('separates keys and adds headers', async () => {
    const topic = newTopic();
    await produce(topic, 'k1\tv1\n\tv2\nv3\n', '-k', '\\t', '-H', 'from=test', '-H', 'n=1');
    expect(await consume(topic, '-f', '%k|%s|%h\\n')).toBe(
      'k1|v1|from=test,n=1\n|v2|from=test,n=1\n|v3|from=test,n=1\n',
    );
    expect(await consume(topic, '-f', '%K,')).toBe('2,0,-1,');
  });

  test('names a line over the limit, appends all others, and exits 2', async () => {
    const topic = newTopic();
    const most = 'm'.repeat(RECORD_BYTES_MAX);
    const finished = await logdrive(['produce', topic, '--create', ...server, '--output', 'json'], {
      stdin: `first\n${most}x\n${most}\nlast\n`,
    });
    expect(finished.code).toBe(2);
    const complaint = JSON.parse(finished.stderr.trim().split('\n')[0]!);
    expect(complaint).toMatchObject({
      code: 'TOO_LARGE',
      outcome: 'none',
      details: { line: 2, limitBytes: RECORD_BYTES_MAX, actualBytes: RECORD_BYTES_MAX + 1 },
    });
    expect(JSON.parse(finished.stdout.toString())).toMatchObject({
      records: 3,
      rejected: 1,
      firstOffset: 0,
      lastOffset: 2,
    });
    expect(await consume(topic)).toBe(`first\n${most}\nlast\n`);
  });

  test('without --create an unknown topic is refused', async () => {
    const finished = await logdrive(['produce', newTopic(), ...server], { stdin: 'a\n' });
    expect(finished.code).toBe(7);
    expect(finished.stderr).toContain('TOPIC_NOT_FOUND');
  });

  test('twice with --create appends to the same topic', async () => {
    const topic = newTopic();
    await produce(topic, 'a\n');
    await produce(topic, 'b\n');
    expect(await consume(topic)).toBe('a\nb\n');
  });

  test('accepts more than its buffers hold', { tags: 'slow' }, async () => {
    const topic = newTopic();
    const lines = Array.from({ length: 100_000 }, (_, at) => `${at} ${'x'.repeat(180)}\n`).join('');
    const { stdout } = await produce(topic, lines, '--output', 'json');
    expect(JSON.parse(stdout.toString())).toMatchObject({ records: 100_000, firstOffset: 0, lastOffset: 99_999 });
    expect((await consume(topic)) === lines).toBe(true);
  });
});

describe('consume', () => {
  let numbers: string;
  beforeAll(async () => {
    numbers = newTopic();
    await produce(numbers, Array.from({ length: 100 }, (_, at) => `${at}\n`).join(''));
  });
  const from = async (...words: readonly string[]): Promise<string[]> => {
    const { stdout } = await logdriveOk(['consume', numbers, ...server, '-e', ...words]);
    return stdout.toString().split('\n').slice(0, -1);
  };

  test('starts at the given position', async () => {
    expect(await from('-o', '95')).toEqual(['95', '96', '97', '98', '99']);
    expect(await from('-o', '-2')).toEqual(['98', '99']);
    expect(await from('-o', '-1000')).toHaveLength(100);
    expect(await from('-o', 'latest')).toEqual([]);
    expect(await from('-o', '100')).toEqual([]);
    expect(await from('-o', '@0')).toHaveLength(100);
    expect(await from('-o', `@${Date.now() + 60_000}`)).toEqual([]);
  });

  test('with -e alone begins at the earliest record', async () => {
    expect(await from()).toHaveLength(100);
  });

  test('reads all partitions, and with -p one', async () => {
    const topic = newTopic();
    await logdriveOk(['topic', 'create', topic, '--partitions', '3', ...server]);
    for (const partition of ['0', '1', '2']) await produce(topic, `in ${partition}\n`, '-p', partition);
    expect((await consume(topic)).split('\n').sort()).toEqual(['', 'in 0', 'in 1', 'in 2']);
    expect(await consume(topic, '-p', '1')).toBe('in 1\n');
  });

  test('stops after the given number of records', async () => {
    expect(await from('-o', '10', '-n', '3')).toEqual(['10', '11', '12']);
    const { stdout } = await logdriveOk(['consume', numbers, ...server, '-o', '98', '-n', '2']);
    expect(stdout.toString()).toBe('98\n99\n');
  });

  test('writes one JSON object a line', async () => {
    for (const words of [['--json'], ['--output', 'ndjson'], ['--output', 'json']]) {
      const lines = await from('-o', '98', ...words);
      expect(lines.map((line) => JSON.parse(line))).toEqual([
        expect.objectContaining({ topic: numbers, partition: 0, offset: 98, key: null, value: '98', headers: {} }),
        expect.objectContaining({ offset: 99, value: '99', timestamp: expect.any(Number) }),
      ]);
    }
  });

  test('fails past the tail with OUT_OF_RANGE and the tail', async () => {
    const finished = await logdrive(['consume', numbers, ...server, '-e', '-o', '101', '--output', 'json']);
    expect(finished.code).toBe(7);
    expect(JSON.parse(finished.stderr)).toMatchObject({ code: 'OUT_OF_RANGE', details: { tail: 100, earliest: 0 } });
  });

  test.each(['NaN', '1.5', '9007199254740992', '--', ''])('refuses %j as an offset', async (offset) => {
    const finished = await logdrive(['consume', numbers, ...server, '-e', `--offset=${offset}`]);
    expect(finished.code).toBe(2);
    expect(finished.stderr).toContain('--offset');
  });

  test('stops at the tail with -e; without it continues until Ctrl-C, with exit code 130', async () => {
    const topic = newTopic();
    await produce(topic, 'a\n');
    const following = new Command(['consume', topic, ...server, '-o', 'earliest']);
    await eventually(() => following.stdout.toString() === 'a\n', { what: 'the first record' });
    await produce(topic, 'b\n');
    await eventually(() => following.stdout.toString() === 'a\nb\n', { what: 'the second record' });
    following.process.kill('SIGINT');
    expect(await following.finished()).toMatchObject({ code: 130 });
  });

  test('names the serving node with -v, only on stderr', async () => {
    const { stdout, stderr } = await logdriveOk(['consume', numbers, ...server, '-e', '-o', '99', '-v']);
    expect(stdout.toString()).toBe('99\n');
    expect(stderr).toMatch(/served by n1\b/);
  });

  test('distinguishes an unknown topic from an unknown partition', async () => {
    const noTopic = await logdrive(['consume', 'nowhere', ...server, '-e']);
    expect([noTopic.code, noTopic.stderr]).toEqual([7, expect.stringContaining('TOPIC_NOT_FOUND')]);
    const noPartition = await logdrive(['consume', numbers, ...server, '-e', '--partition', '7']);
    expect([noPartition.code, noPartition.stderr]).toEqual([7, expect.stringContaining('PARTITION_NOT_FOUND')]);
  });
});

describe('topic', () => {
  test('create, info, ls, rm', async () => {
    const topic = newTopic();
    await logdriveOk(['topic', 'create', topic, '--partitions', '3', ...server]);
    await produce(topic, 'x\n', '-p', '2');
    const info = JSON.parse(
      (await logdriveOk(['topic', 'info', topic, ...server, '--output', 'json'])).stdout.toString(),
    );
    expect(info).toMatchObject({ name: topic });
    expect(info.partitions.map((each: { tail: number }) => each.tail)).toEqual([0, 0, 1]);
    expect(await consume(topic, '--partition', '2')).toBe('x\n');
    expect((await logdriveOk(['topic', 'ls', ...server])).stdout.toString()).toMatch(new RegExp(`^${topic}\\b`, 'm'));
    await logdriveOk(['topic', 'delete', topic, '--yes', ...server]);
    expect((await logdriveOk(['topic', 'list', ...server])).stdout.toString()).not.toMatch(
      new RegExp(`^${topic}\\b`, 'm'),
    );
    expect((await logdrive(['topic', 'info', topic, ...server])).code).toBe(7);
  });

  test('retention is replaced as a whole, and lifted only for who says so', async () => {
    const topic = newTopic();
    await logdriveOk(['topic', 'create', topic, '--retention-bytes', '1GiB', ...server]);
    const retention = async (...flags: readonly string[]): Promise<unknown> => {
      const { code } = await logdrive(['topic', 'retention', topic, ...flags, ...server]);
      const { stdout } = await logdriveOk(['topic', 'info', topic, ...server, '--output', 'json']);
      return [code, JSON.parse(stdout.toString()).retention];
    };
    const none = { maxBytes: null, maxAgeMs: null, maxRecords: null };
    expect(await retention()).toEqual([2, { ...none, maxBytes: 2 ** 30 }]);
    expect(await retention('--retention-age', '7d')).toEqual([0, { ...none, maxAgeMs: 604_800_000 }]);
    expect(await retention('--retention-age', '7d', '--forever')).toEqual([2, { ...none, maxAgeMs: 604_800_000 }]);
    expect(await retention('--forever')).toEqual([0, none]);
  });

  test('records can go when the work queues have settled them, whatever the limits are', async () => {
    const topic = newTopic();
    const { stdout } = await logdriveOk(['topic', 'create', topic, '--retention-settled', ...server]);
    expect(stdout.toString()).toMatch(/kept: until all work queues have settled them/);
    const kept = async (...flags: readonly string[]): Promise<string> =>
      (await logdriveOk(['topic', 'set', topic, ...flags, ...server])).stderr;
    expect(await kept('--retention-records', '5')).toMatch(/kept: 5 records, until all work queues have settled them/);
    expect(await kept('--retention-records', '5', '--no-retention-settled')).toMatch(/kept: 5 records\.$/m);
    expect(await kept('--retention-settled')).toMatch(/kept: until all/);
    expect(await kept('--forever')).toMatch(/kept forever/);
  });

  test('the trimming of deleted streams stays on until it is turned off', async () => {
    const topic = newTopic();
    const { stdout } = await logdriveOk(['topic', 'create', topic, '--streams', '--retention-trim-deleted', ...server]);
    expect(stdout.toString()).toMatch(/kept: from the oldest live record/);
    const kept = async (...flags: readonly string[]): Promise<string> =>
      (await logdriveOk(['topic', 'set', topic, ...flags, ...server])).stderr;
    expect(await kept('--retention-records', '5')).toMatch(/kept: 5 records, from the oldest live record/);
    expect(await kept('--retention-records', '5', '--no-retention-trim-deleted')).toMatch(/kept: 5 records\.$/m);
    expect(await kept('--retention-trim-deleted')).toMatch(/kept: from the oldest live record/);
    expect(await kept('--forever')).toMatch(/kept forever/);
  });

  test('refuses an existing name and an invalid one', async () => {
    const topic = newTopic();
    await logdriveOk(['topic', 'create', topic, ...server]);
    const again = await logdrive(['topic', 'create', topic, ...server]);
    expect([again.code, again.stderr]).toEqual([8, expect.stringContaining('TOPIC_EXISTS')]);
    for (const name of ['.hidden', 'a b', 'a/b', 'x'.repeat(201)]) {
      expect((await logdrive(['topic', 'create', name, ...server])).code).toBe(2);
    }
  });

  test('delete requires --yes without a terminal', async () => {
    const topic = newTopic();
    await logdriveOk(['topic', 'create', topic, ...server]);
    const refused = await logdrive(['topic', 'rm', topic, ...server]);
    expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('--yes')]);
    await logdriveOk(['topic', 'info', topic, ...server]);
  });

  test('delete --with-related also deletes the dead letters', async () => {
    const topic = newTopic();
    for (const name of [topic, `${topic}.dead`]) await logdriveOk(['topic', 'create', name, ...server]);
    const { stderr } = await logdriveOk(['topic', 'rm', topic, '--with-related', '--yes', ...server]);
    expect(stderr).toContain(`Deleted ${topic}, with ${topic}.steps and ${topic}.dead if they existed.`);
    expect((await logdrive(['topic', 'info', `${topic}.dead`, ...server])).stderr).toContain('TOPIC_NOT_FOUND');
  });
});

test('cluster info lists the nodes', async () => {
  const { stdout } = await logdriveOk(['cluster', 'info', ...server, '--output', 'json']);
  expect(JSON.parse(stdout.toString())).toMatchObject({
    clusterId: expect.any(String),
    nodes: [expect.objectContaining({ id: 'n1', isUp: true })],
  });
  expect((await logdriveOk(['cluster', 'info', ...server])).stdout.toString()).toMatch(/^n1\s/m);
});

test('cluster info lists what is wrong', { tags: 'slow' }, async () => {
  const info = async (): Promise<string> => (await logdriveOk(['cluster', 'info', ...server])).stdout.toString();
  expect(await info()).toContain('\nNo problem is known.\n');
  const topic = newTopic();
  await produce(topic, 'x\n'.repeat(10_000));
  await call('PUT /v1/groups/late/positions', { positions: [{ topic, partition: 0, next: 0 }] });
  const line = `\nwarning: Group late is 10,000 records behind on ${topic}.\n`;
  // A node looks at itself once in a second.
  await eventually(async () => (await info()).includes(line), { what: 'the group to be listed' });
  await call('DELETE /v1/groups/late');
});

test('console prints the address of the page', async () => {
  const { stdout } = await logdriveOk(['console', '--print', ...server]);
  expect(stdout.toString()).toBe(`${node.httpUrl}/console/\n`);
});

describe('arguments', () => {
  test.each([
    [['frobnicate'], /unknown command 'frobnicate'/],
    [['prodce', 'x'], /did you mean produce\?/],
    [['topic', 'lst'], /did you mean ls\?/],
    [
      ['topic', 'destroy', 'x'],
      /unknown command 'destroy'; known commands: create, ls, info, set, replicas, move, retention, rm/,
    ],
    [['topic'], /missing command: one of create, ls, info, set, replicas, move, retention, rm/],
    [[], /missing command/],
    [['consume', 'x', '--patition', '1'], /unknown flag --patition; did you mean --partition\?/],
    [['consume', 'x', '-Z'], /unknown flag -Z/],
    [['consume', 'x', 'y'], /unexpected argument 'y'/],
    [['topic', 'set', 'x'], /give at least one setting of x to change/],
    [['topic', 'set', 'x', '--forever', '--retention-age', '1d'], /--forever removes every limit: give it alone/],
    [['consume'], /missing argument: logdrive consume <topic>.*\n {2}See logdrive consume --help/],
    [['topic', 'rm', 'x', '--yse'], /did you mean --yes\?\n {2}See logdrive topic rm --help/],
    // Reported before connecting: there is no node at this address.
    [['produce', 'x', '-p', 'one', '-s', '127.0.0.1:9'], /--partition must be/],
    [['produce', 'x', '-H', 'h', '-s', '127.0.0.1:9'], /--header must be/],
    [['topic', 'create', 'x', '--retention-age', '7x', '-s', '127.0.0.1:9'], /--retention-age must be/],
    [['consume', 'x', '-o'], /-?o/],
    [['serve', '--data-dri', '/tmp'], /did you mean --data-dir\?/],
    [['serve', '--raft-heartbeat-ms', '0'], /raft\.heartbeatMs/],
    [
      ['serve', 'now', '--nope', '-c', '/no/file', '--storage', 'tape'],
      /--nope\n.*'now'\n.*[/\\]no[/\\]file.*\n.*storage/,
    ],
    [['consume', 'x', '--output', 'yaml'], /table, json, ndjson/],
    [['consume', 'x', '-s', 'ftp://a'], /ftp:\/\/a/],
    [['dev', '--nodes', 'three'], /--nodes must be/],
    // A shell does not expand ~ after an equals sign.
    [['dev', '--data-dir=~/data'], /--data-dir .* must be a path without/],
  ])('%j fails with exit code 2 and a hint', async (words, hint) => {
    const finished = await logdrive(words);
    expect(finished.stderr).toMatch(hint);
    expect(finished.code).toBe(2);
    expect(finished.stdout.toString()).toBe('');
  });

  test('an unreachable node gives exit code 3 within seconds', { tags: 'slow' }, async () => {
    const finished = await logdrive(['topic', 'ls', '-s', '127.0.0.1:9', '--timeout', '1s', '--output', 'json']);
    expect(finished.code).toBe(3);
    expect(JSON.parse(finished.stderr)).toMatchObject({
      code: 'CONNECTION',
      outcome: 'none',
      message: expect.stringContaining('ECONNREFUSED'),
    });
  });

  test('the server can be set by a variable', async () => {
    await logdriveOk(['topic', 'ls'], { env: { LOGDRIVE_SERVER: node.httpUrl! } });
  });
});
