import { expect, test } from 'vitest';
import { recordOfJson, textIn } from '../../src/base/record-json.ts';

test.for([
  [{ value: { id: 7 } }, 'value must be a string, not an object; to store JSON, send its text as a string'],
  [{ key: 'a', value: null }, 'to delete a key, send {"key": "...", "value": "", "isNull": true}'],
  [{ key: 'a', isNull: true }, 'to delete a key, send {"key": "...", "value": "", "isNull": true}'],
  [{ value: 'a', partition: 0 }, 'a new record cannot have the field partition'],
  [{ value: [] }, 'value must be a string, not an array'],
  [{ key: 7, value: 'a' }, 'key must be a string, not a number'],
  [{ valueBase64: true }, 'valueBase64 must be a string, not a boolean'],
  [{ value: 'a', headers: { attempt: null } }, 'a header must be a string, not null'],
  [{ value: 'a', headers: [{ value: 'b' }] }, 'the key of a header must be a string, not missing'],
  [{ value: '\ud800' }, 'value must be well-formed text'],
] as const)('the error for the record %j names the cause', ([json, message]) => {
  expect(() => recordOfJson(json)).toThrow(message);
});

test('a record that was read may have a partition', () => {
  expect(recordOfJson({ value: 'a', partition: 3, offset: 0 })).not.toHaveProperty('partition');
});

test.for([
  [[0xef, 0xbf, 0xbd], '\uFFFD'],
  [[0xef, 0xbb, 0xbf, 0x61], '\uFEFFa'],
  // The replacement of this cut character has as many bytes as the character.
  [[0xf0, 0x9f, 0x98], undefined],
] as const)('bytes %j are text only if they are valid UTF-8', ([bytes, text]) => {
  expect(textIn(Uint8Array.from(bytes))).toBe(text);
});
