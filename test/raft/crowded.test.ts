/** Followers without readers, and leaders that get the ticks of four heartbeats at once. */
import { describe, expect, test } from 'vitest';
import { at, entries, Solo } from './support/solo.ts';

const TURN_TICKS = 16;

describe('a follower that may be unread', () => {
  const follower = (): Solo => new Solo({ terms: [1], commit: 1, raft: { mayBeUnread: () => true, readerEntries: 2 } });
  const marks = (solo: Solo) => solo.sent('append-reply').map(({ index, isUnread }) => [index, isUnread === true]);

  function append(solo: Solo): void {
    const last = solo.raft.lastIndex;
    solo
      .step({ kind: 'append', term: 1, previous: at(last, 1), commit: last, entries: entries(last + 1, [1]) })
      .flush();
  }

  test('repeats its last ack once for a reader, and marks its acks again when that reader has expired', () => {
    const solo = follower();
    append(solo);
    expect([solo.do((raft) => raft.noteReader()), solo.do((raft) => raft.noteReader())]).toEqual([true, false]);
    for (let count = 0; count < 3; count += 1) append(solo);
    expect(marks(solo)).toEqual([
      [1, true],
      [2, true],
      [2, false],
      [3, false],
      [4, false],
      [5, true],
    ]);
  });

  test('acks nothing to a leader of a later term that has not matched its log', () => {
    const solo = follower();
    append(solo);
    solo.step({ kind: 'heartbeat', from: 'n3', term: 2, commit: 0, round: 1 }).flush().take();
    solo.do((raft) => raft.noteReader());
    expect([marks(solo), solo.raft.unreadAcked]).toEqual([[], 2]);
  });

  test('expects no notice for acked entries that a later leader has removed', () => {
    const solo = follower();
    solo.step({ kind: 'append', term: 1, previous: at(1, 1), commit: 1, entries: entries(2, [1, 1]) }).flush();
    solo.do((raft) => raft.noteReader());
    solo.step({ kind: 'append', from: 'n3', term: 2, previous: at(1, 1), commit: 2, entries: entries(2, [2]) }).flush();
    expect([solo.raft.commit, solo.raft.unreadAcked]).toEqual([2, 2]);
  });
});

describe('a leader that takes turns', () => {
  function ack(solo: Solo, from: string, isUnread = true): void {
    const index = solo.raft.lastIndex;
    solo.serve(from);
    solo.step({
      kind: 'append-reply',
      from,
      term: 1,
      accepted: true,
      index,
      hint: at(index, 1),
      lastIndex: index,
      isUnread,
    });
  }

  function leader(): Solo {
    const solo = new Solo({ raft: { quiesceTicks: 1_000 } }).lead();
    for (const from of ['n2', 'n3']) ack(solo.step({ kind: 'heartbeat-reply', term: 1, from, round: 1 }), from);
    return solo;
  }

  /** Returns the receivers of heartbeats and notices since the last call. */
  function turn(solo: Solo): string[] {
    solo.do((raft) => raft.tick(TURN_TICKS));
    const sent = solo.sent('heartbeat').map(({ to, isNotice }) => (isNotice ? `notice ${to}` : to));
    solo.take();
    return sent;
  }

  /** Each turn finds an append in flight. @returns the turns in which a round was sent. */
  function turnsWithRounds(solo: Solo, acking: readonly string[], turns: number): number[] {
    return Array.from({ length: turns }, (_, number) => number).filter(() => {
      solo.do((raft) => raft.propose([100]));
      const sent = turn(solo.flush());
      for (const from of acking) ack(solo, from);
      return sent.length > 0;
    });
  }

  test('sends a notice at once for a reader, and late to an unread follower', () => {
    const solo = leader();
    solo.do((raft) => raft.propose([100]));
    for (const peer of ['n2', 'n3']) solo.flush().serve(peer);
    ack(solo, 'n2');
    ack(solo, 'n3', false);
    expect([turn(solo), turn(solo), turn(solo), turn(solo)]).toEqual([['notice n3'], [], ['notice n2'], []]);
  });

  test('sends no round while all members ack', () => {
    expect(turnsWithRounds(leader(), ['n2', 'n3'], 30)).toEqual([]);
  });

  test('sends a round at least every 16 heartbeats while a member does not ack', () => {
    expect(turnsWithRounds(leader(), ['n2'], 30)).toEqual([1, 2, 4, 8, 12, 16, 20, 24, 28]);
  });

  test('sends a round in its next turn after a send has failed, since only a reply resumes the sending', () => {
    const solo = leader();
    solo.do((raft) => raft.propose([100]));
    solo.do((raft) => raft.sendFailed('n3'));
    expect(turn(solo.flush())).toEqual(['n2', 'n3']);
  });

  test('repeats a round that was lost, although all members ack', () => {
    const solo = leader();
    solo.do((raft) => raft.startRound());
    solo.take();
    expect(turnsWithRounds(solo, ['n2', 'n3'], 3)).toEqual([0, 1]);
  });

  test('counts only one heartbeat of the turn in which a transfer began', () => {
    const solo = leader();
    solo.do((raft) => raft.transferTo('n2'));
    const isRefusing = (): boolean => {
      turn(solo);
      return solo.do((raft) => raft.propose([100])).kind === 'refused';
    };
    expect([isRefusing(), isRefusing(), isRefusing(), isRefusing()]).toEqual([true, true, true, false]);
  });
});
