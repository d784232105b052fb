import { expect, test } from 'vitest';
import { completionWords } from '../../bin/completion-words.ts';

test.each([
  [['pro'], ['produce']],
  [
    ['topic', ''],
    ['create', 'ls', 'info', 'set', 'replicas', 'move', 'retention', 'rm'],
  ],
  [['topic', 'cr'], ['create']],
  [['topic', 'list', '--se'], ['--server']],
  [
    ['produce', 'orders', '--cr'],
    ['--crlf', '--create'],
  ],
  [['--q'], ['--quiet']],
])('completes %j with %j', async (typed, words) => {
  expect((await completionWords(typed)).sort()).toEqual([...words].sort());
});

test('suggests nothing where a file or a value is expected', async () => {
  for (const typed of [
    ['serve', '--data-dir', ''],
    ['serve', '-c', 'l'],
    ['wal', 'ls', ''],
    ['produce', 'pro'],
  ]) {
    expect(await completionWords(typed)).toEqual([]);
  }
});

test('does not suggest hidden flags', async () => {
  expect(await completionWords(['serve', '--superv'])).toEqual([]);
});
