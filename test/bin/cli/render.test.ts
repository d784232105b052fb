import { describe, expect, test } from 'vitest';
import { type Column, renderDocument, renderList } from '../../../bin/cli/render.ts';
import { countOf, formatAge, formatBytes, groupDigits } from '../../../src/base/format.ts';

interface Row {
  readonly name: string;
  readonly count: number;
}

const columns: readonly Column<Row>[] = [
  { title: 'NAME', text: (row) => row.name },
  { title: 'COUNT', text: (row) => String(row.count), align: 'right' },
];
const rows: readonly Row[] = [
  { name: 'a', count: 5 },
  { name: 'longer', count: 12345 },
];

describe('renderList', () => {
  test('a table has aligned columns and no trailing spaces', () => {
    expect(renderList('table', columns, rows)).toBe('NAME    COUNT\na           5\nlonger  12345\n');
    expect(renderList('table', [columns[0]!], rows)).toBe('NAME\na\nlonger\n');
  });

  test('json is one document, ndjson one line per item', () => {
    expect(JSON.parse(renderList('json', columns, rows))).toEqual(rows);
    const lines = renderList('ndjson', columns, rows).trimEnd().split('\n');
    expect(lines.map((line) => JSON.parse(line))).toEqual(rows);
  });

  test('an empty list is [], no lines, or only the table header', () => {
    expect(JSON.parse(renderList('json', columns, []))).toEqual([]);
    expect(renderList('ndjson', columns, [])).toBe('');
    expect(renderList('table', columns, [])).toBe('NAME  COUNT\n');
  });
});

test('renderDocument() returns text or one JSON document', () => {
  expect(renderDocument('table', { a: 1 }, () => 'text\n')).toBe('text\n');
  expect(JSON.parse(renderDocument('json', { a: 1 }, () => expect.unreachable()))).toEqual({ a: 1 });
  expect(renderDocument('ndjson', { a: 1 }, () => expect.unreachable())).toBe('{"a":1}\n');
});

test('formats counts and sizes', () => {
  expect([0, 999, 1000, 1234567].map(groupDigits)).toEqual(['0', '999', '1,000', '1,234,567']);
  expect([0, 1, 2000].map((count) => countOf(count, 'line'))).toEqual(['0 lines', '1 line', '2,000 lines']);
  expect([0, 999, 1000, 1_500_000, 80_123_456_789, 5e15].map(formatBytes)).toEqual([
    '0 B',
    '999 B',
    '1.0 kB',
    '1.5 MB',
    '80.1 GB',
    '5000.0 TB',
  ]);
});

test('an age has its largest whole unit', () => {
  const seconds = [-5, 0.9, 59, 60, 3_599, 3_600, 86_399, 86_400, 864_000];
  expect(seconds.map((count) => formatAge(count * 1_000))).toEqual([
    ...['0s', '0s', '59s', '1m', '59m', '1h', '23h', '1d', '10d'],
  ]);
});

test('control characters are escaped in every cell and in the text of a document', () => {
  expect(renderList('table', columns, [{ name: '\u001b\n', count: 1 }])).toBe(
    'NAME          COUNT\n\\u001b\\u000a      1\n',
  );
  expect(renderDocument('table', {}, () => 'eu\u001b[2J\n')).toBe('eu\\u001b[2J\n');
});
