import { expect, test } from 'vitest';
import { closest } from '../../src/config/suggestions.ts';
import { itemsOf, tokenIn } from '../../src/config/text.ts';

const known = ['partition', 'partitions', 'output', 'server', 'key-separator', 'yes'];

test.each([
  ['patition', 'partition'],
  ['partitoin', 'partition'],
  ['yse', 'yes'],
  ['ouput', 'output'],
  ['sever', 'server'],
  ['key-seperator', 'key-separator'],
])('suggests for %s: %s', (word, meant) => {
  expect(closest(word, known)).toBe(meant);
});

test('suggests nothing for an unrelated word', () => {
  expect(closest('frobnicate', known)).toBeUndefined();
  expect(closest('x', known)).toBeUndefined();
});

test.each([
  ['ld_a-b', 'ld_a-b'],
  ['\ufeff ld_a\r\n', 'ld_a'],
  ['"ld_a"', 'ld_a'],
  ["'ld_a'\n", 'ld_a'],
  ['"ld_a', undefined],
  ['Bearer ld_a', undefined],
  ['<html>', undefined],
  ['', undefined],
])('the token in %j is %j', (text, token) => {
  expect(tokenIn(text)).toBe(token);
});

test('items of a list are separated by commas, semicolons, spaces or line ends', () => {
  expect(itemsOf(' a:1, b:2;c:3\r\nd:4\n')).toEqual(['a:1', 'b:2', 'c:3', 'd:4']);
  expect(itemsOf(' ')).toEqual([]);
});
