import { expect, test } from 'vitest';
import { describeSyntaxError } from '../../src/base/json-text.ts';

test.for([
  ['', 'end at column 1'],
  ['{name: 1}', 'character at column 2'],
  ['{"a" 1}', 'character at column 6'],
  ['{"a": True}', 'character at column 7'],
  ['{"a": 1,}', 'character at column 9'],
  ['[1, ]', 'character at column 5'],
  ['[[1}', 'character at column 4'],
  ['[01]', 'character at column 3'],
  ['"C:\\Users"', 'character at column 4'],
  ['["a\n"]', 'character at line 1, column 4'],
  ['{}\n{}', 'character at line 2, column 1'],
  ['{\r\n  "a": [1,\r\n', 'end at line 3, column 1'],
] as const)('%j has an unexpected %s', ([text, where]) => {
  expect(describeSyntaxError(text)).toBe(`unexpected ${where}`);
});

test('a stray character is located after any token', () => {
  const tokens = '{ "a" : [ -1.5e+3 , { } , [ ] , [ null ] , "\\"\\u00e9é😀]" ] , "" : { "b" : true } }'.split(' ');
  for (const separator of ['', ' \t'])
    for (let count = 0; count <= tokens.length; count += 1) {
      const valid = tokens.slice(0, count).join(separator) + separator;
      expect(describeSyntaxError(`${valid}?`)).toBe(`unexpected character at column ${valid.length + 1}`);
    }
});

test('deep nesting does not overflow the stack', () => {
  expect(describeSyntaxError('['.repeat(100_000))).toBe('unexpected end at column 100001');
});
