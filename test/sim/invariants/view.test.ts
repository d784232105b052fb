import { expect, test } from 'vitest';
import { PartitionState } from '../../../src/partition/state/partition-state.ts';
import type { EntryHeader, Log } from '../../../storage/index.ts';
import type { Observed } from '../world/observer.ts';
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
