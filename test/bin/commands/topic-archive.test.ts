/** The archive in `logdrive topic create | set | info`. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { giveStores } from '../../archive/support/stores.ts';
import { closeAll } from '../../server/support/closing.ts';
import { openNode } from '../../server/support/real-node.ts';
import { Command, logdrive } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

afterEach(closeAll);

async function started() {
  giveStores();
  const url = (await openNode()).httpUrl!;
  const run = async (line: string, code = 0): Promise<string> => {
    const finished = await logdrive(['topic', ...line.split(' '), '-s', url]);
    expect(finished.code, finished.stderr).toBe(code);
    return `${finished.stderr}${finished.stdout}`;
  };
  return { url, run, infoOf: async (name: string) => JSON.parse(await run(`info ${name} --output json`)) };
}

test('topic set changes only what its flags name, and says what it has changed', async () => {
  const { run, infoOf } = await started();
  expect(await run('create t --archive-after 1d')).toContain('kept forever, archived (on disk: 1d)');
  const [localMs, localBytes] = [86_400_000, 1024 ** 3];
  for (const [flags, report, archive] of [
    ['--archive-pause', 'archive on -> paused', { localMs, isPaused: true }],
    ['--archive-above 1GiB', 'is paused, so no more records leave', { localMs, localBytes, isPaused: true }],
    ['--retention-age 30d', 'retention-age none -> 30d', { localMs, localBytes, isPaused: true }],
    ['--archive-resume --archive-after none', 'archive-after 1d -> none (removed)', { localBytes }],
    ['--archive-above none', 'has no local limit', {}],
  ] as const) {
    expect(await run(`set t ${flags}`)).toContain(report);
    expect((await infoOf('t')).archive).toEqual(archive);
  }
  expect(await run('info t')).toMatch(/on disk: everything.*ARCHIVED +ARCHIVED TO +LOCAL FROM.*ARCHIVED counts/s);
});

test('topic ls marks the archived topics, if there are any', async () => {
  const { run } = await started();
  await run('create plain');
  expect(await run('ls')).toMatch(/RECORDS\n/);
  for (const name of ['cold', 'waiting']) await run(`create ${name} --archive-after 1d`);
  await run('set waiting --archive-pause');
  expect(await run('ls')).toMatch(/RECORDS +ARCHIVE\nplain .* -\ncold .* on\nwaiting .* paused\n$/);
});

test('topic set changes nothing if it cannot archive the topic, or was not told to', async () => {
  const { run, infoOf } = await started();
  await run('create t');
  await run('create table --compact');
  await run('create old --archive-after 1d');
  for (const [line, problem] of [
    ['t --archive-pause', 't is not archived'],
    ['t --archive-after none', 't is not archived'],
    ['t --archive-after 1d --archive-pause --archive-resume', 'not both'],
    ['t --archive-after 1d --compact --yes', 'not both'],
    ['t --archive-after 1d --streams', 'not both'],
    ['table --archive-after 1d', 'it is compacted'],
    ['old --compact --yes', 'old is archived'],
  ]) {
    expect(await run(`set ${line} --partitions 2`, 2)).toContain(problem);
    expect((await infoOf(line!.split(' ')[0]!)).partitions).toHaveLength(1);
  }
  expect((await infoOf('t')).archive).toBeUndefined();
});

test('topic set warns before it turns the archive on, and asks only on a terminal', async () => {
  const { url, run, infoOf } = await started();
  await run('create t');
  const command = new Command(['topic', 'set', 't', '--archive-after', '1d', '-s', url]);
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => /only copy.*Type the name/s.test(command.stderr), { what: 'the prompt' });
  command.process.stdin.end('no\n');
  expect(await command.finished()).toMatchObject({ code: 2 });
  expect((await infoOf('t')).archive).toBeUndefined();
  expect(await run('set t --archive-after 1d')).toMatch(/only copy.*archive none -> on/s);
  expect(await run('set t --archive-after 2d')).not.toContain('only copy');
});
