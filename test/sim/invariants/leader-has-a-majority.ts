/**
 * A leader without replies from a majority of the voters steps down within an election timeout, or ten where node
 * heartbeats replace those of groups. Otherwise its clients would wait forever. Source: Raft thesis 6.2.
 *
 * After a pause, many ticks without a reply are noticed at once, so only heartbeat rounds during the silence count.
 */

import { replyTicksMax } from '../../../src/raft/quiescence.ts';
import { hasQuorum } from '../../../src/raft/quorum.ts';
import { type Invariant, Violation } from './view.ts';

/** Reads can begin a round or two between ticks. */
const ROUNDS_MAX = 10;

export function leaderHasAMajority(): Invariant {
  /** The first round of the silence, by group, node and term. */
  const silentSince = new Map<string, number>();
  return {
    stepped({ id }, { node }, state) {
      const { leading, memberships, options, term, isQuiescent } = state;
      const ticksMax = replyTicksMax(state);
      const isHeard = (voter: string): boolean =>
        voter === options.id || (leading?.progress.get(voter)?.ticksSinceReply ?? Infinity) < ticksMax;
      if (leading === undefined || isQuiescent || hasQuorum(memberships.effective, isHeard)) {
        if (silentSince.size > 0) silentSince.delete(`${id}/${node}/${term}`);
        return;
      }
      const key = `${id}/${node}/${term}`;
      const since = silentSince.get(key) ?? leading.round;
      silentSince.set(key, since);
      if (leading.round - since > ROUNDS_MAX)
        throw new Violation(`group ${id}: ${node} leads term ${term} and heard no majority for too long`);
    },
  };
}
