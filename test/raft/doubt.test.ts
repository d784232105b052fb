/** How many votes a candidate needs when some voters may have lost the end of their log (R19). */
import { expect, test } from 'vitest';
import { decodePeerMessage, encodePeerMessage } from '../../src/partition/replication/peer-codec.ts';
import { at, entries, Solo } from './support/solo.ts';

const REPLIES = {
  sure: { granted: true },
  doubtful: { granted: true, isDoubtful: true },
  refused: { granted: false },
  damaged: { granted: false, isDamaged: true },
} as const;

test.each<[number, (keyof typeof REPLIES)[], boolean]>([
  [2, ['doubtful'], true],
  [3, ['doubtful'], false],
  [3, ['doubtful', 'refused'], false],
  [3, ['doubtful', 'doubtful'], true],
  [3, ['doubtful', 'damaged'], true],
  [3, ['damaged'], false],
  [4, ['doubtful', 'doubtful'], true],
  [5, ['doubtful', 'sure'], false],
  [5, ['doubtful', 'sure', 'damaged'], false],
  [5, ['doubtful', 'sure', 'sure'], true],
  [5, ['doubtful', 'doubtful', 'sure'], false],
  [5, ['doubtful', 'doubtful', 'doubtful', 'doubtful'], true],
])('among %i voters, the replies %j elect a candidate: %s', (voters, replies, isElected) => {
  const solo = new Solo({ terms: [1], ids: Array.from({ length: voters }, (_, n) => `n${n + 1}`) });
  solo.do((raft) => raft.campaign());
  const bodies = replies.map((reply, n) => ({ from: `n${n + 2}`, ...REPLIES[reply] }));
  for (const body of bodies) solo.step({ kind: 'pre-vote-reply', term: body.granted ? 2 : 1, ...body }).saved();
  expect(solo.raft.term).toBe(isElected ? 2 : 1);
  for (const body of bodies) solo.step({ kind: 'vote-reply', term: solo.raft.term, ...body });
  expect(solo.raft.role === 'leader').toBe(isElected);
});

test('a leadership transfer, which has no pre-vote, counts the doubt of its target', () => {
  const solo = new Solo({ terms: [1], isEndInDoubt: true }).step({ kind: 'timeout-now', term: 1 }).saved();
  expect(solo.step({ kind: 'vote-reply', from: 'n3', term: 2, granted: true }).raft.role).toBe('candidate');
  expect(solo.step({ kind: 'vote-reply', term: 2, granted: true }).raft.role).toBe('leader');
});

test.each([
  ['has kept running', () => new Solo({ terms: [1] }).lead(), 'leader'],
  ['has restarted', () => new Solo({ terms: [1, 2] }), 'candidate'],
])('a transfer to a replica in doubt, with only the vote of an old leader that %s', (_, oldLeader, role) => {
  const voter = oldLeader().step({ kind: 'vote', term: 3, last: at(2, 2), isTransfer: true });
  const { message } = decodePeerMessage(Buffer.concat(encodePeerMessage(voter.waiting('vote-reply')[0]!)), 'n2', 'n1');
  expect(message).toMatchObject({ granted: true });
  const target = new Solo({ terms: [1, 2], isEndInDoubt: true }).step({ kind: 'timeout-now', term: 2 }).saved();
  target.do((raft) => raft.step(message));
  expect(target.raft.role).toBe(role);
});

test('a report of damage cancels a doubt only if it answers the vote request of this term', () => {
  const solo = new Solo({ terms: [1] });
  solo.do((raft) => raft.campaign());
  solo.step({ kind: 'pre-vote-reply', from: 'n3', term: 0, ...REPLIES.damaged });
  solo.step({ kind: 'pre-vote-reply', term: 2, ...REPLIES.doubtful }).saved();
  expect(solo.step({ kind: 'vote-reply', term: 2, ...REPLIES.doubtful }).raft.role).toBe('candidate');
  expect(solo.step({ kind: 'vote-reply', from: 'n3', term: 1, ...REPLIES.damaged }).raft.role).toBe('candidate');
  expect(solo.step({ kind: 'vote-reply', from: 'n3', term: 2, ...REPLIES.damaged }).raft.role).toBe('leader');
});

test('a vote is doubtful unless the candidate or the voter has an entry of a later term', () => {
  const solo = new Solo({ terms: [1], isEndInDoubt: true });
  solo.step({ kind: 'pre-vote', term: 3, last: at(9, 1) }).step({ kind: 'pre-vote', term: 3, last: at(2, 2) });
  expect(solo.sent('pre-vote-reply').map(({ isDoubtful }) => isDoubtful)).toEqual([true, undefined]);
  solo.step({ kind: 'append', term: 2, previous: at(1, 1), entries: entries(2, [1]), commit: 2 });
  expect(solo.raft.isInDoubt).toBe(true);
  solo.step({ kind: 'append', term: 2, previous: at(2, 1), entries: entries(3, [2]), commit: 2 });
  expect(solo.raft.isInDoubt).toBe(false);
});

test.each([
  [true, true],
  [false, undefined],
])('a voter reports damage to a shorter log if it is beyond repair: %s', (isBeyondRepair, isDamaged) => {
  const solo = new Solo({ terms: [1, 1], raft: { isBeyondRepair: () => isBeyondRepair } });
  for (const last of [at(1, 1), at(2, 1)]) solo.step({ kind: 'pre-vote', term: 2, last });
  const preVotes = solo.sent('pre-vote-reply');
  for (const last of [at(1, 1), at(2, 1)]) solo.step({ kind: 'vote', term: 2, last, isTransfer: false });
  const replies = [...preVotes, ...solo.waiting('vote-reply')];
  const [toShorter, toEqual] = [
    [false, isDamaged],
    [true, undefined],
  ];
  expect(replies.map((reply) => [reply.granted, reply.isDamaged])).toEqual([toShorter, toEqual, toShorter, toEqual]);
});
