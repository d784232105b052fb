/** How the console shows keys and values. */
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/base/json.ts';
import { recordOfJson } from '../../src/base/record-json.ts';
import {
  bestView,
  type Entry,
  excerptOf,
  hexDump,
  indentedJson,
  ndjsonOf,
  preview,
  shownAs,
} from '../../src/console/record-text.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

describe('JSON', () => {
  test('gets a line for each member, and keeps its text', () => {
    const text = '{"id":12345678901234567890,"price":1.10,"tags":[],"of":{},"list":[1,"a,{\\"b\\"}"]}';
    expect(indentedJson(text)).toBe(
      [
        '{',
        '  "id": 12345678901234567890,',
        '  "price": 1.10,',
        '  "tags": [],',
        '  "of": {},',
        '  "list": [',
        '    1,',
        '    "a,{\\"b\\"}"',
        '  ]',
        '}',
      ].join('\n'),
    );
  });

  test.each([{ a: [{ b: null }, [[]], true, -1.5e9, ''] }, [], 'text', 7, [[1], { '': {} }]])(
    'looks as JSON.stringify() prints it: %j',
    (value) => expect(indentedJson(JSON.stringify(value))).toBe(JSON.stringify(value, undefined, 2)),
  );

  test('is cut within a long text', () => {
    expect(indentedJson('{"text":"0123456789"}', 12)).toBe('{\n  "text": "012');
    expect(indentedJson('{"a":1,"text":"0123456789"}', 12)).toBe('{\n  "a": 1,\n  "text');
  });

  test('may have thousands of lists within each other', () => {
    const text = `${'['.repeat(50_000)}${']'.repeat(50_000)}`;
    expect(indentedJson(text, 20_000)!.length).toBeLessThan(300_000);
  });

  test('may have a text of a megabyte', () => {
    const text = JSON.stringify({ long: `${'a\\"'.repeat(300_000)}` });
    expect(indentedJson(text)?.length).toBe(text.length + 5);
  });
});

test('a value is shown as what it is', () => {
  expect([bestView(bytes(' {"a":1}')), bestView(bytes('{a')), bestView(Uint8Array.of(0xff, 0))]).toEqual([
    'JSON',
    'Text',
    'Hex',
  ]);
  expect(shownAs('JSON', bytes('{a'))).toBe('{a');
  expect(shownAs('Text', bytes('0123456'), 3)).toBe('012');
  expect(hexDump(bytes('01234567é'))).toBe(
    `00000000  30 31 32 33 34 35 36 37  01234567\n00000008  ${'c3 a9'.padEnd(24)} ..`,
  );
  expect(preview(undefined)).toBe('–');
  // The cut falls into a character.
  expect(preview(bytes(`${'a'.repeat(239)}é`))).toMatch(/^a{239}…$/);
  expect(preview(Uint8Array.of(0xff, 1, 2, 3, 4))).toBe('5 bytes: ff 01 02 03 04');
  // Invalid UTF-8 at the end of a whole value is binary, and so is an encoded number.
  expect(preview(Uint8Array.of(0x61, 0xff))).toBe('2 bytes: 61 ff');
  expect([preview(Uint8Array.of(0, 0, 0, 5)), bestView(Uint8Array.of(0, 0, 0, 5))]).toEqual([
    '4 bytes: 00 00 00 05',
    'Hex',
  ]);
  expect(preview(bytes('\u001b[31mred'))).toBe('\u001b[31mred');
});

test('a saved line can be appended as it is', () => {
  const headers = [
    { key: 'trace', value: bytes('7f') },
    { key: 'trace', value: Uint8Array.of(0xff) },
  ];
  const place = { topic: 'orders', partition: 0, offset: 7, timestamp: 1 };
  const record = { ...place, key: Uint8Array.of(0xfe), value: bytes('\ufeffé\n'), headers } as Entry;
  const read = recordOfJson(parseJson(bytes(ndjsonOf(record))));
  expect([[...read.key!], [...read.value], read.timestampMs]).toEqual([[0xfe], [...record.value], 1]);
  expect(read.headers!.map(({ key, value }) => [key, ...value])).toEqual([
    ['trace', 55, 102],
    ['trace', 255],
  ]);
});

test.for([true, false])('a saved record without bytes keeps isNull: %s', (isNull) => {
  const record = { topic: 't', partition: 0, offset: 7, timestamp: 1, key: undefined, value: bytes(''), headers: [] };
  expect(ndjsonOf({ ...record, isNull } as Entry)).toBe(
    `{"topic":"t","partition":0,"offset":7,"timestamp":1,"value":"","isNull":${isNull}}`,
  );
});

test('an excerpt says that it is cut, in every view', () => {
  const value = bytes(JSON.stringify(Array(10).fill('abc')));
  const cuts = (charsMax: number) =>
    (['JSON', 'Text', 'Hex'] as const).map((view) => excerptOf(view, value, charsMax).isCut);
  expect([cuts(20), cuts(100), cuts(1_000)]).toEqual([
    [true, true, true],
    [false, false, true],
    [false, false, false],
  ]);
});
