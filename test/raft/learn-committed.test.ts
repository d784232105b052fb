/** Committed entries from a replica that does not lead (R29). */
import { expect, test } from 'vitest';
import { at, entries, Solo } from './support/solo.ts';

/** n3, in that term, supplies entry 2. */
function supply(solo: Solo, term: number, entryTerm: number): void {
  const append = { previous: at(1, 1), commit: 2, entries: entries(2, [entryTerm]) };
  solo.do((raft) => raft.learnCommitted({ kind: 'append', from: 'n3', to: 'n1', term, ...append }));
  solo.flush();
}

test('committed entries replace conflicting ones, and their sender gets no acknowledgment', () => {
  const solo = new Solo({ terms: [1, 2, 2], commit: 1 });
  supply(solo, 4, 3);
  expect(solo.log).toEqual([1, 3]);
  expect(solo.raft).toMatchObject({ commit: 2, term: 4, leader: undefined });
  expect([...solo.sent('append-reply'), ...solo.waiting('append-reply')]).toEqual([]);
});

test('a leader of an earlier term, which may lack the entries, is not followed afterward', () => {
  const solo = new Solo({ terms: [1], commit: 1 });
  supply(solo, 4, 2);
  solo.step({ kind: 'append', term: 3, previous: at(1, 1), commit: 1, entries: entries(2, [3]) });
  expect(solo.log).toEqual([1, 2]);
});

test('a candidate ends its campaign, and keeps its vote', () => {
  const solo = new Solo({ terms: [1], commit: 1 });
  solo.do((raft) => raft.campaign());
  solo.step({ kind: 'pre-vote-reply', term: 2, granted: true }).saved().take();
  supply(solo, 1, 1);
  solo.step({ kind: 'vote-reply', term: 2, granted: true });
  expect(solo.raft).toMatchObject({ role: 'follower', term: 2, commit: 2 });
  expect(solo.take().flatMap(({ hardState }) => hardState ?? [])).toEqual([]);
});

test('a leader takes entries only from a later term, and steps down for them', () => {
  const solo = new Solo({ terms: [1], commit: 1 }).lead();
  supply(solo, 2, 2);
  expect(solo.raft).toMatchObject({ role: 'leader', commit: 1 });
  supply(solo, 3, 3);
  expect(solo.raft).toMatchObject({ role: 'follower', commit: 2 });
  expect(solo.log).toEqual([1, 3]);
});
