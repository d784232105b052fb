/** The checks of job options, and the header that stores them. */
import { expect, test } from 'vitest';
import {
  checkedJobOptions,
  JOB_DELAY_MS_MAX,
  LATER_MS_MAX,
  OPTIONS_HEADER,
  optionsHeaderOf,
  optionsIn,
} from '../../src/protocol/index.ts';

const NOW_MS = 1_800_000_000_000;
const [name, key, value] = ['order-7', Buffer.from('ann'), Buffer.from('a')];

test('times are rounded up, and options without an effect are left out', () => {
  expect(checkedJobOptions({ afterMs: -5, priority: 0, replace: false }, NOW_MS)).toEqual({});
  expect(checkedJobOptions({ afterMs: 0.2 }, NOW_MS)).toEqual({ afterMs: 1 });
  expect(checkedJobOptions({ at: 4.2 }, NOW_MS)).toEqual({ at: 5 });
  const explicit = { name, keepNameMs: 0, replace: false };
  expect(checkedJobOptions(explicit, NOW_MS)).toEqual(explicit);
});

test.each([
  [{ keepNameMs: 1 }, 'keepNameMs needs the name'],
  [{ afterMs: 1, at: 1 }, 'not both'],
  [{ at: Number.NaN }, 'NaN'],
  [{ at: NOW_MS + JOB_DELAY_MS_MAX + 1 }, 'ten years'],
  [{ name: 'ä'.repeat(257) }, 'not 514'],
  [{ name, key: new Uint8Array(0) }, 'The key of a named job'],
  [{ priority: 1.5 }, 'priority'],
  [{ maxDeliveries: 0 }, 'maxDeliveries'],
  [{ backoffMs: [] }, 'backoffMs'],
  [{ backoffMs: [-1] }, 'backoffMs'],
])('%j is refused', (given, message) => {
  expect(() => checkedJobOptions(given, NOW_MS)).toThrow(message);
});

test('a header counts only in its topic, with its value, and if it is valid', () => {
  const name = '\u0001'.repeat(512);
  const backoffMs = Array(32).fill(LATER_MS_MAX);
  const options = { name, keepNameMs: 5, replace: true, dueMs: NOW_MS, priority: 31, maxDeliveries: 2, backoffMs };
  const record = { key, value, headers: [optionsHeaderOf(options, 'mails', value)] };
  expect(optionsIn(record, 'mails')).toEqual(options);
  expect([optionsIn(record, 'other'), optionsIn({ ...record, value: key }, 'mails')]).toEqual([undefined, undefined]);
  const invalid = optionsHeaderOf({ ...options, priority: 32 }, 'mails', value).value;
  for (const text of [Buffer.from('null'), Buffer.from('{'), invalid]) {
    expect(optionsIn({ value, headers: [{ key: OPTIONS_HEADER, value: text }] }, 'mails')).toBeUndefined();
  }
});

test('a name that is the key of its record cannot differ from that key', () => {
  const options = { name, isNameKey: true, keepNameMs: 0, replace: true, dueMs: 0, priority: 0 } as const;
  const headers = [optionsHeaderOf(options, 'mails', value)];
  expect(optionsIn({ key, value, headers }, 'mails')).toMatchObject({ name: 'ann' });
  expect(optionsIn({ value, headers }, 'mails')).toBeUndefined();
});
