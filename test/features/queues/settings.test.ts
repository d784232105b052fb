import { expect, test } from 'vitest';
import { changedSettings, differencesOf, newSettings } from '../../../src/features/queues/settings/settings.ts';

const queue = { topic: 'orders', queue: 'mails' };

test("'none' turns off order and share, and is an ordinary name for a dead-letter topic", () => {
  const before = newSettings({ ...queue, order: 'key', share: 'key' });
  const fields = { ...queue, order: 'none', share: 'none', deadLetters: 'none' } as const;
  const after = changedSettings(before, fields);
  expect([after.order, after.share, after.deadLetters]).toEqual([undefined, undefined, 'none']);
  expect(differencesOf(after, fields)).toEqual([]);
});
