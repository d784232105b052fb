import { expect, test } from 'vitest';
import type { Timers } from '../../../src/base/env.ts';
import { MergedSearches } from '../../../src/features/later/merged-searches.ts';
import type { CatalogTopic } from '../../../src/machines/index.ts';
import { STREAM_NAME_BYTES_MAX } from '../../../src/protocol/index.ts';

const ORDERS = { name: 'orders' } as CatalogTopic;
const USERS = { name: 'users' } as CatalogTopic;

/** The searches never end, and are listed as their topic and streams. */
function setUp() {
  const due: (() => void)[] = [];
  const begun: string[][] = [];
  const delayed: (() => void)[] = [];
  const timers: Pick<Timers, 'soon' | 'after'> = {
    soon: (run) => void due.push(run),
    after: (_, run) => {
      delayed.push(run);
      return { cancel: () => undefined };
    },
  };
  const searches = new MergedSearches(timers as Timers, (topic, streams) => {
    begun.push([topic.name, ...streams]);
    return new Promise(() => {});
  });
  const endTick = async () => {
    for (const run of due.splice(0)) run();
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { searches, begun, endTick, delayed };
}

test('a caller joins only a search of its own topic that has not begun', async () => {
  const { searches, begun, endTick } = setUp();
  void searches.find(ORDERS, ['a']);
  void searches.find(USERS, ['b']);
  void searches.find(ORDERS, ['c']);
  await endTick();
  void searches.find(ORDERS, ['d']);
  await endTick();
  expect(begun).toEqual([
    ['orders', 'a', 'c'],
    ['users', 'b'],
    ['orders', 'd'],
  ]);
});

test('the callers of a slow merged search then search alone', async () => {
  const { searches, begun, endTick, delayed } = setUp();
  void searches.find(ORDERS, ['a']);
  void searches.find(ORDERS, ['b']);
  void searches.find(USERS, ['c']);
  await endTick();
  for (const run of delayed) run();
  await endTick();
  expect(begun.slice(2)).toEqual([
    ['orders', 'a'],
    ['orders', 'b'],
  ]);
});

test.each([
  ['a list', ['b', 'c']],
  ['a malformed name', ['b\ud800']],
  ['a name that is too long', ['b'.repeat(STREAM_NAME_BYTES_MAX + 1)]],
])('%s is searched alone', async (_what, streams) => {
  const { searches, begun, endTick } = setUp();
  void searches.find(ORDERS, ['a']);
  void searches.find(ORDERS, streams);
  await endTick();
  expect(begun).toEqual([
    ['orders', ...streams],
    ['orders', 'a'],
  ]);
});
