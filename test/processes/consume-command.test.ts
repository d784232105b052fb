/** `logdrive consume` without new records: it reports the reason, and ends with -e. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Running } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

let cluster: TestCluster;
let server: readonly string[];

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  server = ['-s', cluster.nodes[0]!.address];
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

test('of 0 records still checks the topic', async () => {
  const finished = await logdrive(['consume', 'nowhere', '-n', '0', ...server]);
  expect([finished.code, finished.stderr]).toEqual([7, expect.stringContaining('TOPIC_NOT_FOUND')]);
});

test('--until stops before the first record that was appended at this time or later', async () => {
  await logdriveOk(['produce', 'days', '--create', ...server], { stdin: 'a\nb\n' });
  const noon = new Date(Date.now() + 1);
  await eventually(() => Date.now() > noon.getTime(), { what: 'noon' });
  await logdriveOk(['produce', 'days', ...server], { stdin: 'c\n' });
  for (const time of [noon.toISOString(), `${noon.getTime()}`]) {
    expect((await logdriveOk(['consume', 'days', '--until', time, ...server])).stdout.toString()).toBe('a\nb\n');
  }
  for (const flags of [
    ['--until', 'noon'],
    ['-e', '--until', '2026-12-22'],
  ]) {
    expect(await logdrive(['consume', 'days', ...flags, ...server])).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--until'),
    });
  }
});

test('reports a lost node, then exits with 3 if -e is set, or continues when the node is back', async () => {
  const [node] = cluster.nodes;
  // More than the pipe and the subscription hold, so that some records are still to come when the node ends.
  const line = `${'x'.repeat(100_000)}\n`;
  await logdriveOk(['produce', 't', '--create', ...server], { stdin: line.repeat(150) });
  const following = new Running(['consume', 't', '-o', 'latest', ...server]);
  // 'latest' is where the subscription begins, so it has to be open before the node ends.
  const isOpen = async (): Promise<boolean> => {
    await logdriveOk(['produce', 't', ...server], { stdin: 'first\n' });
    return following.stdout.length > 0;
  };
  await eventually(isOpen, { what: 'the subscription' });
  const ending = new Running(['consume', 't', '-e', '--timeout', '2s', ...server]);
  ending.process.stdout.pause();
  await eventually(() => ending.process.stdout.readableLength > 0, { what: 'the first records' });
  // A quiet topic is looked at every 30 s, and one that has just had a record within two.
  await isOpen();
  await node!.kill();
  ending.process.stdout.resume();
  const ended = await ending.finished();
  expect(ended.code).toBe(3);
  expect(ended.stderr).toMatch(/none arrived for \d+ s\. .*ECONNREFUSED.*\(CONNECTION\)/);
  await eventually(() => /receiving no records.*ECONNREFUSED/.test(following.stderr), {
    what: 'word of the node',
  });
  await node!.start();
  await eventually(() => following.stderr.endsWith('available again.\n'), {
    what: 'word of its return',
  });
  await logdriveOk(['produce', 't', ...server], { stdin: 'new\n' });
  await eventually(() => following.stdout.toString().endsWith('new\n'), { what: 'the new record' });
  following.process.kill('SIGINT');
  expect((await following.finished()).code).toBe(130);
});
