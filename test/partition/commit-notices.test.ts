import { beforeEach, describe, expect, test } from 'vitest';
import { CommitNotices } from '../../src/partition/replication/commit-notices.ts';
import type { Heartbeat } from '../../src/raft/index.ts';
import { HandTimers } from '../server/support/world.ts';

describe('a commit notice', () => {
  let time: HandTimers;
  let sent: string[];
  let notices: CommitNotices;

  beforeEach(() => {
    time = new HandTimers();
    sent = [];
    notices = new CommitNotices(time, ({ to, commit }) => sent.push(`${to} ${commit}`));
  });

  function notice(to: string, commit: number): Heartbeat {
    return { kind: 'heartbeat', from: 'n1', to, term: 1, commit, round: 1, isNotice: true };
  }

  test('is sent within 2 ms if no other message carries the commit index', () => {
    notices.hold(notice('n2', 7));
    notices.hold(notice('n3', 7));
    time.advance(1);
    expect(sent).toEqual([]);
    time.advance(1);
    expect(sent).toEqual(['n2 7', 'n3 7']);
    time.advance(100);
    expect(sent).toHaveLength(2);
  });

  test('is never sent during 1,000 sequential appends, which carry the commit index', () => {
    for (let commit = 1; commit <= 1_000; commit++) {
      notices.hold(notice('n2', commit));
      time.advance(commit % 2);
      notices.commitSent('n2', commit);
    }
    time.advance(100);
    expect(sent).toEqual([]);
  });

  test('is sent when the other message was older, or went to another peer', () => {
    notices.hold(notice('n2', 7));
    notices.commitSent('n2', 6);
    notices.commitSent('n3', 7);
    time.advance(2);
    expect(sent).toEqual(['n2 7']);
  });

  test('replaces an older notice', () => {
    notices.hold(notice('n2', 7));
    time.advance(1);
    notices.hold(notice('n2', 8));
    time.advance(10);
    expect(sent).toEqual(['n2 8']);
  });

  test('is not sent after it is dropped', () => {
    notices.hold(notice('n2', 7));
    time.advance(1);
    notices.hold(notice('n3', 7));
    notices.drop();
    time.advance(10);
    expect(sent).toEqual([]);
  });
});
