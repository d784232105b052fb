/** The filter above the records in the console. */
import { expect, test } from 'vitest';
import { describeFilter, filterOf } from '../../src/console/filter.ts';
import type { Entry } from '../../src/console/record-text.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const record = {
  key: bytes('c-1187'),
  value: bytes('{"status":"failed","total":150,"customer":{"id":8,"name":"A = B"},"none":null}'),
  headers: [{ key: 'trace', value: bytes('7F03') }],
} as unknown as Entry;

test.each([
  ['C-1187', true],
  ['7f03', true],
  ['paid', false],
  ['status = failed', true],
  ['status="failed"', true],
  ['status != failed', false],
  ['customer.id = 8', true],
  ['customer.id != 7', true],
  ['customer.name = A = B', true],
  ['total > 99', true],
  ['total < 99', false],
  ['none = null', true],
  ['total >= 150', true],
  ['total <= 100', false],
  ['total = 150.0', true],
  ['total > abc', false],
  ['none > 100', false],
  ['status > 100', false],
  ['status > e', true],
  ['status == failed', true],
  ['status === failed', true],
  ['status !== failed', false],
  ['status <> paid', true],
  ["status = 'failed'", true],
  ['status = “failed”', true],
  ['status != ""', true],
  ['trace', true],
  // A missing field satisfies no comparison.
  ['customer.age != 7', false],
  ['constructor.name != x', false],
])('%s: %s', (text, isMatch) => {
  expect(filterOf(text)?.(record)).toBe(isMatch);
});

test.each([
  ['user=ann', bytes('level=info user=ann')],
  ['id=7', bytes('{"url":"/orders?id=7"}')],
  ['YQ==', bytes('{"data":"YQ=="}')],
  ['x => y', bytes('{"x":1,"code":"x => y"}')],
  ['Müller', bytes('{"name":"M\\u00fcller"}')],
  ['a/b "c"', bytes('{"path":"a\\/b \\"c\\""}')],
  ['order-7', Uint8Array.of(0xff, ...bytes('order-7'), 0x80)],
  ['größe > 1', bytes('{"größe":2}')],
  ['items[1].sku = b', bytes('{"items":[{"sku":"a"},{"sku":"b"}]}')],
  ['title = "a and b = c"', bytes('{"title":"a and b = c"}')],
  ['title = war and peace', bytes('{"title":"war and peace"}')],
])('%s finds its record', (text, value) => {
  expect(filterOf(text)!({ ...record, value } as Entry)).toBe(true);
  expect(filterOf(text)!(record)).toBe(false);
});

test.each(['a = 1 and b = 2', 'a=1&&b>2', 'a = "x" OR a = "y"'])('%s is refused', (text) => {
  expect(() => filterOf(text)).toThrow('one comparison');
});

test('the description tells a comparison from text', () => {
  expect(['total>=100', "status == 'failed'", 'total => 100'].map(describeFilter)).toEqual([
    'the JSON field total >= 100',
    'the JSON field status = “failed”',
    'the text “total => 100”',
  ]);
});

test('large numbers are compared digit by digit', () => {
  const of = (id: string): Entry => ({ ...record, value: bytes(`{"id":${id}}`) }) as Entry;
  const found = ['12345678901234567890', '12345678901234567891', '12345678901234567892'].map((id) =>
    ['=', '!=', '<', '>'].filter((sign) => filterOf(`id ${sign} 12345678901234567891`)!(of(id))),
  );
  expect(found).toEqual([['!=', '<'], ['='], ['!=', '>']]);
});

test('lists within lists do not end the reading', () => {
  const value = bytes(`{"a":${'['.repeat(50_000)}${']'.repeat(50_000)}}`);
  expect(filterOf('a = 1')!({ ...record, value } as Entry)).toBe(false);
});

test('without a text there is no filter, and binary values do not match', () => {
  expect(filterOf('  ')).toBeUndefined();
  const binary = { ...record, key: undefined, value: Uint8Array.of(0xff), headers: [] } as unknown as Entry;
  for (const text of ['a', 'a = 1', 'a != 1']) expect(filterOf(text)!(binary)).toBe(false);
});

test('a comparison finds JSON behind a byte order mark', () => {
  expect(filterOf('a = 1')!({ ...record, value: bytes('\ufeff{"a":1}') } as Entry)).toBe(true);
});
