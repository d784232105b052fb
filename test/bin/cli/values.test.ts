import { execFileSync } from 'node:child_process';
import { describe, expect, test } from 'vitest';
import {
  parseBytes,
  parseCount,
  parseDurationMs,
  parseHeader,
  parseReadLevels,
  unescapeBytes,
} from '../../../bin/cli/values.ts';
import { shellWord } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';

describe('numbers, sizes and durations', () => {
  test('a count is a whole number with a lower bound', () => {
    expect(parseCount('--max', '7')).toBe(7);
    expect(parseCount('--max', '1,234,567')).toBe(1_234_567);
    expect(() => parseCount('--max', '-1')).toThrow(/--max/);
    expect(() => parseCount('--max', '0', 1)).toThrow(/at least 1/);
    for (const text of ['', 'a', '1.0', '1e3', 'Infinity', '9007199254740992']) {
      expect(() => parseCount('--max', text)).toThrow(UsageError);
    }
  });

  test('a size has an optional unit, binary or decimal', () => {
    expect(['4096', '64KiB', '1GiB', '5 MB'].map((text) => parseBytes('--size', text))).toEqual([
      4096,
      65536,
      2 ** 30,
      5e6,
    ]);
    for (const text of ['', 'KiB', '1.5', '1,5GiB', '1 parsec', '-1', '99999999TiB']) {
      expect(() => parseBytes('--size', text)).toThrow(UsageError);
    }
  });

  test('a point that may separate thousands is no fraction', () => {
    for (const text of ['500.000', '1.000 bytes', '1.0', '1.500MB']) {
      expect(() => parseBytes('--size', text)).toThrow(UsageError);
    }
    for (const text of ['60.000ms', '3.600s']) expect(() => parseDurationMs('--age', text)).toThrow(UsageError);
    expect(['1.5s', '0.125s', '1.25s'].map((text) => parseDurationMs('--age', text))).toEqual([1_500, 125, 1_250]);
  });

  test('a duration has a unit', () => {
    expect(['250ms', '10s', '5m', '1h', '7d'].map((text) => parseDurationMs('--timeout', text))).toEqual([
      250, 10_000, 300_000, 3_600_000, 604_800_000,
    ]);
    for (const text of ['', '10', 's', '-1s', '1,5s', '1.5', '1y']) {
      expect(() => parseDurationMs('--timeout', text)).toThrow(UsageError);
    }
  });
});

test.for(['plain/path', "Kim's project", 'a "b" $HOME `c` \\ *', '~', ''])(
  'a shell reads shellWord(%j) as it was',
  { tags: 'needs-sh' },
  (text) => {
    expect(execFileSync('sh', ['-c', `printf '[%s]' ${shellWord(text)}`], { encoding: 'utf8' })).toBe(`[${text}]`);
  },
);

describe('parseHeader', () => {
  test.for([
    ['content-type: text/plain; charset=utf-8', 'content-type', 'text/plain; charset=utf-8'],
    ['trace:7f', 'trace', '7f'],
    ['app:id=7', 'app:id', '7'],
    ['note=a: b', 'note', 'a: b'],
  ] as const)('reads %j', ([text, key, value]) => {
    expect(parseHeader(text)).toEqual({ key, value });
  });

  test('splits at the first equals sign', () => {
    expect(parseHeader('a=b')).toEqual({ key: 'a', value: 'b' });
    expect(parseHeader('a=')).toEqual({ key: 'a', value: '' });
    expect(parseHeader('a=b=c')).toEqual({ key: 'a', value: 'b=c' });
  });

  test('rejects a header without a name or an equals sign', () => {
    expect(() => parseHeader('=b')).toThrow(UsageError);
    expect(() => parseHeader('ab')).toThrow(UsageError);
  });
});

describe('unescapeBytes', () => {
  test('converts escapes to bytes, and other text to UTF-8', () => {
    expect(unescapeBytes('a\\tb\\n\\r\\0\\\\n\\x00\\xfFz')).toEqual(Buffer.from('a\tb\n\r\0\\n\x00\xffz', 'latin1'));
    expect(unescapeBytes('\u00e9')).toEqual(Buffer.from([0xc3, 0xa9]));
  });

  test('keeps a backslash before other characters', () => {
    expect(unescapeBytes('\\q\\x1\\').toString()).toBe('\\q\\x1\\');
  });
});

describe('parseReadLevels', () => {
  const TOKEN = '3.0.41.2';

  test('omits missing flags; a token does not need a level', () => {
    expect(parseReadLevels(undefined, undefined)).toEqual({});
    expect(parseReadLevels('linearizable', undefined)).toEqual({ level: 'linearizable' });
    expect(parseReadLevels('atLeast', TOKEN)).toEqual({ level: 'atLeast', tokens: [TOKEN] });
    expect(parseReadLevels(undefined, TOKEN)).toEqual({ tokens: [TOKEN] });
  });

  test.each([
    ['atleast', undefined, /must be any, atLeast, linearizable or lease, not 'atleast'/],
    ['atLeast', undefined, /requires --token/],
    ['lease', TOKEN, /requires --token/],
    [undefined, 'tail', /--token must be .* LOGDRIVE_TOKEN$/],
  ])('rejects level %s with token %s', (level, token, words) => {
    expect(() => parseReadLevels(level, token)).toThrow(UsageError);
    expect(() => parseReadLevels(level, token)).toThrow(words);
  });
});
