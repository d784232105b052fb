/** Commands say what they change, check before they begin, and make a deletion hard to do by mistake. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { ClientAdmin } from '../../../src/client/admin/admin.ts';
import { connect, LogError, utf8 } from '../../../src/client/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { call, metricOf, node, OPEN, openCluster, openNode, startNode } from '../../server/support/real-node.ts';
import { Command, type Finished, logdrive } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

beforeAll(() => startNode({ ...OPEN, topics: { protected: ['kept*', 'jobs.dead'] } }));
afterAll(closeAll);

const run = (line: string, stdin: string | Buffer = '', url = node.httpUrl!): Promise<Finished> =>
  logdrive([...line.split(' '), '-s', url], { stdin });

/** Returns all output of a command that must succeed. */
async function ok(...args: Parameters<typeof run>): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  expect(code, stderr).toBe(0);
  return `${stderr}${stdout}`;
}

test('a change names its subject and both values, and a removal shows even with --quiet', async () => {
  expect(await ok('topic create a --retention-bytes 10GiB --retention-age 7d')).toContain('kept: 10GiB, 7d');
  await ok('queue create mails');
  await ok('user add root --admin');
  await ok('user add mailer --worker mails');
  await ok('schedule store tick a --every 1h --max-runs 5 --value 1');
  for (const [line, expected] of [
    ['topic set a --retention-age 1d -q', 'warning: topic a: retention-bytes 10GiB -> none (removed)'],
    ['topic retention a --retention-age 2d', 'topic a: retention-age 1d -> 2d'],
    ['topic set a --partitions 2', 'topic a: partitions 1 -> 2'],
    ['topic replicas a 1', 'topic a: no change of replicas'],
    ['user set mailer --read a -q', 'warning: user mailer: read mails.steps -> a (removed mails.steps)'],
    ['queue set mails mails --paused=yes', 'queue mails of mails: paused off -> on'],
    ['group reset g -t a --to earliest --create', 'Moved 2 positions of group g in topic a.'],
    ['group set g --expires-after 7d', 'group g: expires-after none -> 7d'],
    ['group rm g', 'Deleted g and its positions in a.'],
    ['schedule store tick a --every 1h --value 1 -q', 'warning: schedule tick of a: max-runs 5 -> none (removed)'],
    ['schedule pause tick', 'schedule tick of a: paused off -> on'],
  ] as const) {
    expect(await ok(line), line).toContain(expected);
  }
});

test('topic set changes nothing if one of its changes is impossible', async () => {
  await ok('topic create b');
  for (const flags of ['--replicas 3', '--retention-idle 1d']) {
    expect(await run(`topic set b --partitions 4 ${flags}`)).toMatchObject({ code: 2 });
    expect(JSON.parse(await ok('topic info b --output json')).partitions).toHaveLength(1);
  }
});

test('topic set asks before it turns compaction on, and JSON lines keep null and empty apart', async () => {
  await ok('produce table --create --json', '{"key":"a","value":""}\n{"key":"b","value":"","isNull":true}\n');
  expect((await ok('consume table --json -e')).match(/"isNull":\w+/g)).toEqual(['"isNull":true']);
  expect(await ok('consume table --json -e --nulls')).toContain('"isNull":false');
  expect((await run('topic set table --min-compaction-lag 1h')).stderr).toContain('requires --compact');
  expect((await run('topic set table --compact --partitions 2')).stderr).toContain('requires --yes');
  const answer = async (name: string): Promise<Finished> => {
    const command = new Command(['topic', 'set', 'table', '--compact', '-s', node.httpUrl!]);
    Object.assign(command.process.stdin, { isTTY: true });
    await eventually(() => command.stderr.includes('Type the name'), { what: 'the prompt' });
    command.process.stdin.end(`${name}\n`);
    return await command.finished();
  };
  expect(await answer('y')).toMatchObject({ code: 2 });
  expect(JSON.parse(await ok('topic info table --output json'))).toMatchObject({ compaction: null, partitions: [{}] });
  expect(await answer('table')).toMatchObject({ code: 0 });
  expect(await ok('topic set table --min-compaction-lag 1h')).toContain('min-compaction-lag none -> 1h');
  expect(await ok('topic info table')).toContain('minimum lag: 1h, keeps empty values');

  await ok('topic create twin --compact --keep-empty');
  const linesOf = async (topic: string) => `${(await run(`consume ${topic} --json --offset 0 --count 2`)).stdout}`;
  await ok('produce twin --json', await linesOf('table'));
  expect((await linesOf('twin')).match(/"isNull":\w+/g)).toEqual(['"isNull":false', '"isNull":true']);
});

test.for([
  ['uncompacted', '', false],
  ['compacted', ' --compact', true],
] as const)('a JSON copy with --nulls keeps the meaning of an empty value: %s', async ([name, flags, isNull]) => {
  await ok(`topic create ${name}${flags}`);
  await ok(`topic create ${name}-copy --compact --keep-empty`);
  // The first value is stored like the empty string of a Kafka client.
  await ok(
    `produce ${name} --json${isNull ? ' --null-empty' : ''}`,
    '{"key":"a","value":""}\n{"key":"b","value":"","isNull":true}\n',
  );
  await ok(`produce ${name}-copy --json`, (await run(`consume ${name} -e --json --nulls`)).stdout);
  const copied = await ok(`consume ${name}-copy -e --json`);
  expect(copied.match(/"isNull":\w+/g)).toEqual([`"isNull":${isNull}`, '"isNull":true']);
});

test('produce skips an empty value for a compacted topic, unless its line or a flag says what it means', async () => {
  await ok('topic create marks --compact');
  const marked = '{"key":"a","value":"","isNull":true}\n{"key":"b","value":"","isNull":false}\n';
  const lines = `${marked}{"key":"c","value":""}\n`;
  const skipped = (line: number) => ({ code: 2, stderr: expect.stringMatching(`line ${line} .*--null-empty`) });
  expect(await run('produce marks --json', lines)).toMatchObject(skipped(3));
  expect(await run('produce marks -k :', 'd:\n')).toMatchObject(skipped(1));
  await ok('produce marks -k : -Z', 'e:\n');
  const stored = (await ok('consume marks -e --json'))
    .match(/"key":"\w"|"isNull":\w+/g)!
    .join()
    .replaceAll('"', '');
  expect(stored).toBe('key:a,isNull:true,key:b,isNull:false,key:e,isNull:true');
  await ok('produce no-marks --create --json', lines);
});

test('consume --json retries a description that times out, until it is interrupted', async () => {
  await ok('produce slow --create', 'first\n');
  const describe = vi.spyOn(ClientAdmin.prototype, 'describeTopic');
  onTestFinished(() => describe.mockRestore());
  for (const start of ['--offset 0', '--group patient']) {
    describe.mockRejectedValueOnce(new LogError('TIMEOUT'));
    expect(await ok(`consume slow --json --count 1 ${start}`)).toContain('"value":"first"');
  }
  expect(await run('consume absent --json')).toMatchObject({ code: 7 });

  describe.mockRejectedValue(new LogError('TIMEOUT'));
  const command = new Command(['consume', 'slow', '--json', '--from', 'earliest', '-s', node.httpUrl!]);
  await eventually(() => command.stderr.includes('retrying'), { what: 'the report of the problem' });
  command.process.kill('SIGINT');
  const { code, stderr } = await command.finished();
  expect(code).toBe(130);
  describe.mockRestore();
  expect(await ok(`consume slow --json -e --from ${/cursor: (\S+)/.exec(stderr)![1]}`)).toContain('"value":"first"');
});

test('topic rm shows unread records and unfinished jobs, and --yes asks the node nothing', async () => {
  await ok('produce c --create', '1\n2\n3\n');
  await ok('queue create c work');
  await ok('group reset billing -t c --to 1 --create');
  const command = new Command(['topic', 'rm', 'c', '--with-related', '-s', node.httpUrl!]);
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => command.stderr.includes('Type the name'), { what: 'the prompt' });
  expect(command.stderr).toContain(
    'Topic c\n  Stored: 3 records\n  Group billing: 2 unread records\n  Queue work: 3 unfinished jobs\nTopic c.dead',
  );
  command.process.stdin.end();
  expect((await command.finished()).code).toBe(2);

  const reads = async () => (await node.metrics()).match(/^logdrive_operations_total\{operation="(describe|list).*/gm);
  const before = await reads();
  expect(before).not.toBeNull();
  await ok('topic rm c --yes');
  expect(await reads()).toEqual(before);
});

test('a protected topic cannot be deleted, not even with another one', async () => {
  await ok('topic create kept-1');
  await ok('queue create jobs');
  for (const line of ['topic rm kept-1 -y', 'topic rm jobs --with-related -y']) {
    expect(await run(line)).toMatchObject({ code: 9, stderr: expect.stringContaining('is protected') });
  }
  expect((await call('DELETE /v1/topics/kept-1')).status).toBe(403);
  expect((await call('DELETE /v1/topics/kept-never')).status).toBe(404);
  await ok('topic rm jobs -y');
});

test('restore names the newest point that has a topic, and replaces an empty protected one', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-changes-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  await ok('produce gone --create', 'x\n');
  expect(await ok(`snapshot save ${folder} --s3-region eu-west-1`)).toContain('--s3-region is ignored');
  const { number } = JSON.parse((await run(`snapshot save ${folder} --output json`)).stdout.toString());
  await ok('topic rm gone -y');
  await ok(`snapshot save ${folder}`);
  expect((await run(`snapshot restore ${folder} -t never`)).stderr).toContain('No recovery point has it');
  const { stderr } = await run(`snapshot restore ${folder} -t gone`);
  expect(stderr).toContain(`The newest recovery point that has it is ${number}:`);

  const { httpUrl } = await openNode({ ...OPEN, topics: { protected: ['*'] } });
  await ok('topic create gone', '', httpUrl);
  await ok(`snapshot restore ${folder} -t gone ${/pass (--at \S+)/.exec(stderr)![1]}`, '', httpUrl);
  expect(await ok('consume gone -e -q', '', httpUrl)).toBe('x\n');
  expect((await run('topic rm gone -y', '', httpUrl)).code).toBe(9);
});

test('a user of --consumer reads in its group, where its process and the age of the lag show', async () => {
  await ok('produce d --create', 'x\n');
  await ok('group reset readers -t d --to earliest --create');
  expect((await run('user add reader --consumer d')).code).toBe(2);
  const token = (await ok('user add reader --consumer d --group readers -q')).trim();
  const client = await connect(node.httpUrl!, { auth: { token } });
  onTestFinished(() => client.close());
  for await (const { value } of client.topic('d', utf8).subscribe({ group: 'readers' })) {
    expect(value).toBe('x');
    expect(JSON.parse(await ok('group info readers --output json'))).toMatchObject({
      consumers: [{ process: expect.stringContaining(`:${process.pid}`), heartbeatAgeMs: expect.any(Number) }],
      partitions: [{ lag: 1, lagMs: expect.any(Number) }],
    });
    const labels = '{group="readers",topic="d"}';
    expect(await metricOf(node, `logdrive_group_members${labels}`)).toBe(1);
    expect(await metricOf(node, `logdrive_group_lag_seconds${labels}`)).toBeGreaterThan(0);
    expect(await metricOf(node, `logdrive_group_heartbeat_age_seconds${labels}`)).toBeGreaterThanOrEqual(0);
    // Generated clients fail on fields that they do not know.
    expect(JSON.stringify((await call('GET /v1/groups/readers')).json)).not.toMatch(/process|lagMs/);
    break;
  }
});

test('produce names compressed input, and plain JSON Lines', async () => {
  expect(await ok('produce e --create -q', gzipSync('a\nb\n'))).toContain('gzip -dc');
  expect((await run('produce e --json', gzipSync('{}\n'))).stderr).toContain('gzip -dc');
  expect((await run('produce e --json', '{"order":1}\n')).stderr).toContain('omit --json');
});

test('cluster replicas raises all topics, and lowers none', async () => {
  const url = (await openCluster(3))[0]!.httpUrl!;
  for (const topic of ['f', 'f.dead', 'f.steps']) await ok(`topic create ${topic} --replicas 1`, '', url);
  await ok('topic create g', '', url);
  const raised = async (rest: string): Promise<unknown> =>
    JSON.parse(await ok(`cluster replicas ${rest} -q --output json`, '', url));
  const all = ['f', 'f.dead', 'f.steps'].map((topic) => ({ topic, from: 1, to: 3 }));
  expect((await run('cluster replicas 4', '', url)).code).toBe(2);
  expect(await raised('3 --dry-run=1')).toEqual(all);
  expect(await raised('3 --wait')).toEqual(all);
  expect(await raised('2')).toEqual([]);
  expect(await raised('3')).toEqual([]);
});

test.each(['set', 'redrive', 'drop', 'clean', 'resolve', 'rm'])('queue %s never guesses its queue', async (command) => {
  expect(await run(`queue ${command} mails`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('missing argument'),
  });
});

test('a JSON error stays one document, and has the warnings', async () => {
  const { stderr } = await run('topic info nope --output table --output json');
  expect(JSON.parse(stderr).warnings).toEqual([expect.stringContaining("ignoring 'table'")]);
});

test('topic set --compact warns of a retention that stays', async () => {
  for (const name of ['aging', 'replaced']) await ok(`topic create ${name} --retention-age 7d`);
  expect(await ok('topic set aging --compact --yes')).toMatch(/keeps its retention.*topic set aging --forever/);
  expect(await ok('topic set replaced --compact --yes --forever')).not.toContain('keeps its retention');
});

test('topic set --streams warns of commits, and asks only on a terminal', async () => {
  await ok('topic create outputs');
  const command = new Command(['topic', 'set', 'outputs', '--streams', '-s', node.httpUrl!]);
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => /exactlyOnce.*Type the name/s.test(command.stderr), { what: 'the prompt' });
  command.process.stdin.end('no\n');
  expect(await command.finished()).toMatchObject({ code: 2 });
  expect(await ok('topic set outputs --streams')).toContain('another output topic');
  expect(await ok('topic set outputs --streams')).not.toContain('another output topic');
});

test('topic set says that the code must follow, but only when the topic keeps less', async () => {
  await ok('topic create followed --compact --retention-age 7d');
  for (const flags of ['--retention-age 1d', '--retention-age 1d --retention-records 5', '--tombstone-retention 1h']) {
    expect(await ok(`topic set followed ${flags}`), flags).toContain('ensureTopic()');
  }
  for (const flags of ['--retention-age 2d', '--forever', '--tombstone-retention 2h']) {
    expect(await ok(`topic set followed ${flags}`), flags).not.toContain('ensureTopic()');
  }
});
