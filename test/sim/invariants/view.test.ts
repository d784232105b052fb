import { describe, expect, test } from 'vitest';
import { PartitionState } from '../../../src/partition/state/partition-state.ts';
import type { RaftState } from '../../../src/raft/state.ts';
import type { EntryHeader, Log } from '../../../storage/index.ts';
import { DamageReports } from '../damage-reports.ts';
import { Harm } from '../faults/harm.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { Observed } from '../world/observer.ts';
import { hardStateNeverGoesBack } from './hard-state-never-goes-back.ts';
import { removedLogsStayRemoved } from './removed-logs-stay-removed.ts';
import { View } from './view.ts';

const GROUP = 5;

function replicaAt(term: number): Observed {
  return { node: 'n1', group: GROUP, log: { lastIndex: 0, hardState: { term, votedFor: undefined } } as Log };
}

test('the log start of a replica stays when a snapshot applies older entries again', () => {
  const view = new View([], (error) => expect.fail(String(error)));
  view.opened(replicaAt(1));
  view.applied('n1', GROUP, { index: 200 } as EntryHeader, new PartitionState(undefined, 139));
  view.applied('n1', GROUP, { index: 60 } as EntryHeader, new PartitionState(undefined, 0));
  expect(view.groups.get(GROUP)?.replicas.get('n1')?.appliedLogStart).toBe(139);
});

describe('the target of a move that starts over with an empty log', () => {
  function violations({ damagedGroup = GROUP, isRejoining = true }): string[] {
    const found: string[] = [];
    const fail = (error: unknown): void => void found.push((error as Error).message);
    const view = new View([hardStateNeverGoesBack(), removedLogsStayRemoved()], fail);
    const harm = new Harm('n1', view, () => true);
    new DamageReports({ cluster: {} as SimCluster, harm, view, fail });
    view.opened(replicaAt(4));
    harm.noteDamage('n1', damagedGroup);
    view.arriving('n1', GROUP);
    const empty = replicaAt(0);
    view.opened(empty);
    view.coreCreated(empty, { isRejoining, memberships: {} } as RaftState);
    return found;
  }

  test('may rejoin after a fault on that replica', () => {
    expect(violations({})).toEqual([]);
  });

  test('is a violation without such a fault', () => {
    expect(violations({ damagedGroup: GROUP + 1 })).toEqual([expect.stringContaining('term 4 on disk became 0')]);
  });

  test('is a violation without a marker', () => {
    expect(violations({ isRejoining: false })).toEqual([expect.stringContaining('without a marker')]);
  });
});
