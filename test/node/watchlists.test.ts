import { describe, expect, test } from 'vitest';
import { SWEEP_MS, Watchlists } from '../../src/node/watchlists.ts';

interface Member {
  readonly groupId: number;
}

function bench(): { watchlists: Watchlists<Member>; open: Map<number, Member>; clock: { nowMs: number } } {
  const open = new Map([1, 2, 3].map((groupId) => [groupId, { groupId }]));
  const clock = { nowMs: 0 };
  const partitions = { get: (groupId: number) => open.get(groupId), open: () => open.values() };
  return { watchlists: new Watchlists({ monotonicMs: () => clock.nowMs }, partitions), open, clock };
}

function ids(partitions: Iterable<Member>): number[] {
  return Array.from(partitions, ({ groupId }) => groupId);
}

describe('a watchlist', () => {
  test('has the partitions that its loop still needs, and those that have changed', () => {
    const { watchlists } = bench();
    const list = watchlists.create();
    expect(ids(list.keep(({ groupId }) => groupId === 2))).toEqual([2]);
    expect(ids(list.round())).toEqual([2]);
    watchlists.changed(3);
    expect(ids(list.round())).toEqual([2, 3]);
  });

  test('gets a partition with traffic once in five seconds, and misses no traffic', () => {
    const { watchlists, clock } = bench();
    const [list, unconcerned] = [watchlists.create(), watchlists.create({ ignoresTraffic: true })];
    for (const each of [list, unconcerned]) each.keep(() => false);
    const visitedAtMs: number[] = [];
    for (; clock.nowMs < 20_000; clock.nowMs += 100) {
      if (clock.nowMs <= 6_000) watchlists.hadTraffic(2);
      list.keep(() => visitedAtMs.push(clock.nowMs) < 0);
      if (clock.nowMs === 9_000) expect(watchlists.hasTraffic).toBe(true);
    }
    expect(visitedAtMs).toEqual([0, 5_000, 10_000]);
    expect([watchlists.hasTraffic, ids(unconcerned.round())]).toEqual([false, []]);
  });

  test('misses no change that another list has seen first', () => {
    const { watchlists } = bench();
    const [often, seldom] = [watchlists.create(), watchlists.create()];
    for (const list of [often, seldom]) list.keep(() => false);
    watchlists.changed(1);
    often.keep(() => false);
    expect([ids(often.round()), ids(seldom.round())]).toEqual([[], [1]]);
  });

  test('has all partitions again after a sweep, which comes by itself once a minute', () => {
    const { watchlists, clock } = bench();
    const list = watchlists.create();
    list.keep(() => false);
    watchlists.sweep();
    expect(ids(list.round())).toEqual([1, 2, 3]);
    list.keep(() => false);
    clock.nowMs = SWEEP_MS - 1;
    expect(ids(list.round())).toEqual([]);
    clock.nowMs = SWEEP_MS;
    expect(ids(list.round())).toEqual([1, 2, 3]);
  });

  test('leaves out a partition that closes during a round', () => {
    const { watchlists, open } = bench();
    const round = watchlists.create().round();
    round.next();
    open.delete(2);
    expect(ids(round)).toEqual([3]);
  });
});

test('the revision moves only with a change or a sweep', () => {
  const { watchlists, clock } = bench();
  const first = watchlists.revision;
  expect(watchlists.revision).toBe(first);
  watchlists.changed(1);
  expect(watchlists.revision).toBe(first + 1);
  clock.nowMs = SWEEP_MS;
  expect(watchlists.revision).toBe(first + 2);
});
