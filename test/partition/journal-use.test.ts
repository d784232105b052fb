/** Which replicas use the journal. */
import { expect, test } from 'vitest';
import { mayUseJournal } from '../../src/partition/journal-use.ts';

const THREE = ['n1', 'n2', 'n3'];

test('a replica journals only with three or more voters, outside a membership change', () => {
  const may = (voters: string[], votersOutgoing: string[] = []) =>
    mayUseJournal({ voters, votersOutgoing, learners: [] });
  expect([may(['n1']), may(['n1', 'n2']), may(THREE, ['n1']), may(THREE)]).toEqual([false, false, false, true]);
});
