import { expect, test } from 'vitest';
import type { Fault, FaultGroup } from '../../src/tools/crash-lab/faults/fault.ts';
import { FAULTS, FaultSelector } from '../../src/tools/crash-lab/plan.ts';
import { Prng } from '../raft/support/prng.ts';

function fault(group: FaultGroup, name: string, events = 1): Fault {
  return { name, group, events, needsImages: false, run: () => Promise.reject(new Error('not to be run')) };
}

const SOME = [fault('kill', 'a'), fault('kill', 'b', 3), fault('pause', 'c'), fault('partition', 'd')];

test('names of faults are unique', () => {
  expect(new Set(FAULTS.map(({ name }) => name)).size).toBe(FAULTS.length);
});

test('without goals, groups and their faults are selected equally often', () => {
  const selector = new FaultSelector(new Prng(1), SOME, new Map());
  const taken = Array.from({ length: 12 }, () => selector.next());
  for (const group of ['kill', 'pause', 'partition'])
    expect(taken.filter((each) => each.group === group)).toHaveLength(4);
  expect(taken.filter(({ name }) => name === 'a')).toHaveLength(2);
});

test('selects the group that is furthest from its goal', () => {
  const goals = new Map<FaultGroup, number>([
    ['kill', 8],
    ['pause', 2],
  ]);
  const selector = new FaultSelector(new Prng(2), SOME, goals);
  const taken: Fault[] = [];
  while (!selector.areGoalsMet && taken.length < 100) {
    const next = selector.next();
    taken.push(next);
    selector.happened(next);
  }
  const events = (group: FaultGroup): number =>
    taken.filter((each) => each.group === group).reduce((sum, each) => sum + each.events, 0);
  expect(events('kill')).toBeGreaterThanOrEqual(8);
  expect(events('kill')).toBeLessThan(8 + 3);
  expect(events('pause')).toBe(2);
  expect(events('partition')).toBe(0);
});

test('faults that need different networks are not combined', () => {
  const network = [fault('partition', 'relays'), fault('namespace', 'cables'), fault('kill', 'either')];
  const selector = new FaultSelector(new Prng(4), network, new Map());
  const clusters = Array.from({ length: 8 }, () => selector.together(3));
  for (const { faults, network: between } of clusters) {
    const other = between === 'relays' ? 'namespace' : 'partition';
    expect(faults.map(({ group }) => group)).not.toContain(other);
  }
  expect(new Set(clusters.map(({ network: between }) => between))).toEqual(new Set(['relays', 'namespaces']));
  const killed = new FaultSelector(new Prng(5), [fault('kill', 'a')], new Map());
  expect(killed.together(2).network).toBe('relays');
});

test('faults without an effect do not count towards a goal', () => {
  const selector = new FaultSelector(new Prng(3), SOME, new Map([['pause', 1]]));
  for (let n = 0; n < 5; n++) expect(selector.next().group).toBe('pause');
  expect(selector.areGoalsMet).toBe(false);
});
