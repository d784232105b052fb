/** Rules for linearizable results, and for partitions that exist or were deleted. */

import type { Done } from '../calls.ts';
import type { Rule } from '../rule.ts';
import { logStartOf, type PartitionView, tailOf } from '../view.ts';
import { knownEnds } from './order.ts';

/** Calls that must see everything that was known when they began. */
function isStrong({ call }: Done): boolean {
  return (call.kind === 'read' || call.kind === 'tail') && (call.level === 'linearizable' || call.level === 'lease');
}

function* stale(view: PartitionView, kind: 'records' | 'tailIs'): Iterable<string> {
  const strong = view.answered.filter((done) => isStrong(done) && done.answer?.kind === kind);
  const ends = knownEnds(
    view,
    strong.map(({ beganLine }) => beganLine),
  );
  for (const { call, answer, beganLine } of strong) {
    const end = ends.get(beganLine)!;
    const tail = tailOf(answer);
    if (tail !== undefined && tail < end)
      yield `${call.client} received tail ${tail}; the log had reached ${end} before it asked`;
  }
}

/** A linearizable request returned a tail below one that was known before it began. */
export const STALE_TAIL: Rule = {
  name: 'stale-tail',
  find: (view) => stale(view, 'tailIs'),
};

/** A linearizable or lease read used a log that was shorter than known before it began. */
export const STALE_READ: Rule = {
  name: 'stale-read',
  find: (view) => stale(view, 'records'),
};

/** A read with a token was served by a replica that had not reached the token. */
export const BROKEN_TOKEN: Rule = {
  name: 'broken-token',
  *find(view) {
    for (const { call, answer } of view.answered) {
      if (call.kind !== 'read' || call.atLeast === undefined || answer?.kind !== 'records') continue;
      if (answer.tail !== undefined && answer.tail < call.atLeast)
        yield `${call.client} asked for at least ${call.atLeast} and was answered at ${answer.tail}`;
    }
  },
};

/** A linearizable response has a log start below one that was known before the request. */
export const EARLIEST_BACK: Rule = {
  name: 'earliest-back',
  *find(view) {
    const strong = view.answered.filter(isStrong).sort((a, b) => a.beganLine - b.beganLine);
    let earliest = 0;
    let at = 0;
    for (const { call, answer, beganLine } of strong) {
      for (; at < view.answered.length && view.answered[at]!.endedLine < beganLine; at += 1) {
        earliest = Math.max(earliest, logStartOf(view.answered[at]!.answer) ?? 0);
      }
      const start = logStartOf(answer);
      if (start !== undefined && start < earliest)
        yield `${call.client} received log start ${start}; it had begun at ${earliest}`;
    }
  },
};

/** When the deletion of the partition began and when it was confirmed. */
function lifeOf(view: PartitionView): { deletedLine: number | undefined; deleteBeganLine: number | undefined } {
  const deletes = view.calls.filter(({ call }) => call.kind === 'delete');
  const done = deletes.filter(({ answer }) => answer?.kind === 'done').map(({ endedLine }) => endedLine);
  return {
    deletedLine: done.length === 0 ? undefined : Math.min(...done),
    deleteBeganLine: deletes[0]?.beganLine,
  };
}

/** After healing, a partition was served although its deletion had been confirmed. */
export const GHOST_TOPIC: Rule = {
  name: 'ghost-topic',
  *find(view) {
    const { deletedLine } = lifeOf(view);
    if (deletedLine === undefined || view.healedLine === undefined) return;
    for (const { call, answer, beganLine } of view.answered) {
      const isServed = answer?.kind === 'acked' || answer?.kind === 'records' || answer?.kind === 'tailIs';
      if (isServed && beganLine > deletedLine && beganLine > view.healedLine)
        yield `${call.kind} of ${call.client} was served after the deletion`;
    }
  },
};

/** After healing, a partition that was never deleted was reported as missing. */
export const VANISHED_TOPIC: Rule = {
  name: 'vanished-topic',
  *find(view) {
    if (view.healedLine === undefined || lifeOf(view).deleteBeganLine !== undefined) return;
    for (const { call, answer, beganLine } of view.answered) {
      if (answer?.kind === 'failed' && answer.code === 'TOPIC_NOT_FOUND' && beganLine > view.healedLine)
        yield `${call.kind} of ${call.client} received TOPIC_NOT_FOUND`;
    }
  },
};
