import { expect, test } from 'vitest';
import { jsonFormat, textFormat } from '../../../bin/commands/produce/line-formats.ts';

const COMMON = { headers: [], partition: undefined, recordBytesMax: 1_000 };

test.each([
  ['a\rb\rc', true, 1],
  ['a\rb\r', true, 1],
  ['a\rb\rc', false, 0],
  ['a\r', true, 0],
])('of the first line %j, with --crlf: %s, a CR inside is reported %i times', (line, isCrlf, reported) => {
  let found = 0;
  const { recordOf } = textFormat({
    ...COMMON,
    isCrlf,
    isWhole: false,
    keySeparator: undefined,
    onCompressed: () => undefined,
    onNoKey: () => undefined,
    onCarriageReturn: () => void found++,
  });
  for (const at of [1, 2]) recordOf(Buffer.from(line), at);
  expect(found).toEqual(reported);
});

test('the first timestamp that seems to be in seconds is reported, and kept', () => {
  const reported: number[] = [];
  const { recordOf } = jsonFormat({ ...COMMON, onSeconds: (line) => reported.push(line) });
  const times = [1_700_000_000_000, 0, 1_700_000_000, 1_700_000_001];
  const lines = times.map((timestamp) => Buffer.from(JSON.stringify({ value: 'a', timestamp })));
  expect(lines.map((line, at) => recordOf(line, at + 1)?.timestamp)).toEqual(times);
  expect(reported).toEqual([3]);
});

test.each([
  ['[{"value":"a"}]', 'looks like a JSON array'],
  ['[\n  {"value":"a"},\n]', 'looks like a JSON array'],
  ['[INFO] started\n[', 'not valid JSON'],
])('each line of %j is refused with "%s"', (input, cause) => {
  const { recordOf } = jsonFormat({ ...COMMON, onSeconds: () => undefined });
  for (const [at, line] of input.split('\n').entries())
    expect(() => recordOf(Buffer.from(line), at + 1)).toThrow(cause);
});
