import { expect, test } from 'vitest';
import { recordOfJson } from '../../src/base/json.ts';

test.for([
  [{ value: { id: 7 } }, 'value must be a string, not an object; to store JSON, send its text as a string'],
  [{ value: [] }, 'value must be a string, not an array'],
  [{ key: 7, value: 'a' }, 'key must be a string, not a number'],
  [{ valueBase64: true }, 'valueBase64 must be a string, not a boolean'],
  [{ value: 'a', headers: { attempt: null } }, 'a header must be a string, not null'],
  [{ value: 'a', headers: [{ value: 'b' }] }, 'the key of a header must be a string, not missing'],
  [{ value: '\ud800' }, 'value must be well-formed text'],
] as const)('the error for the record %j names the cause', ([json, message]) => {
  expect(() => recordOfJson(json)).toThrow(message);
});
