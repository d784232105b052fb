/** Rules for one reader: it never skips or repeats a record without the error TRIMMED. */

import type { AnswerOf, CallOf, Done } from '../calls.ts';
import type { Rule } from '../rule.ts';
import { logStartOf, type PartitionView } from '../view.ts';

interface Step {
  readonly who: string;
  readonly endedLine: number;
  readonly call: CallOf<'read'>;
  readonly answer: AnswerOf<'records'>;
  /** Where this client's last read ended; undefined before its first. */
  readonly position: number | undefined;
}

/** Every successful read with the position of its client. */
function* stepsOf(view: PartitionView): Iterable<Step> {
  const positions = new Map<string, number>();
  for (const { call, answer, endedLine } of view.answered) {
    if (call.kind !== 'read' || answer === undefined) continue;
    if (answer.kind === 'trimmed') positions.set(call.client, answer.earliest);
    if (answer.kind !== 'records') continue;
    const who = `${call.client}${answer.node === undefined ? '' : ` on ${answer.node}`}`;
    yield { who, call, answer, endedLine, position: positions.get(call.client) };
    positions.set(call.client, answer.next);
  }
}

/**
 * Whether a hole is the documented exception: a read at level `any` from a replica that restarted while it was catching
 * up. The replacement must still exist, among the records that the replica was about to receive.
 */
function awaitsReplacement(view: PartitionView, { call, answer, endedLine }: Step, offset: number): boolean {
  if (call.level !== 'any') return false;
  return view.interruptedCatchUps.some(
    ({ node, line, logEnd, targetTail }) =>
      node === answer.node && line < endedLine && offset < logEnd && view.mayLack(offset, targetTail),
  );
}

/** A reader of a compacted partition skipped a record that no later one replaces. */
export const BARE_HOLE: Rule = {
  name: 'bare-hole',
  *find(view) {
    if (view.compaction === undefined) return;
    for (const step of stepsOf(view)) {
      const { who, call, answer, position } = step;
      const given = new Set(answer.records.map(({ offset }) => offset));
      // The tail of a subscription may be an older one.
      const end = call.from === 'next' ? undefined : answer.tail;
      const asked = call.from === 'next' ? position : call.from;
      for (let offset = typeof asked === 'number' ? asked : answer.from; offset < answer.next; offset += 1)
        if (!given.has(offset) && !view.mayLack(offset, end) && !awaitsReplacement(view, step, offset))
          yield `${who} received what lies around ${offset}, and nothing of its key from there to ${end ?? 'the end'}`;
    }
  },
};

/** A reader skipped records without the error TRIMMED. */
export const POLL_SKIP: Rule = {
  name: 'poll-skip',
  *find(view) {
    // BARE_HOLE checks compacted partitions.
    if (view.compaction !== undefined) return;
    for (const { who, call, answer, position } of stepsOf(view)) {
      if (call.from === 'next' && position !== undefined && answer.from > position)
        yield `${who} was at ${position} and received ${answer.from}`;
    }
  },
};

/** A reader received records again. */
export const NONMONOTONIC_POLL: Rule = {
  name: 'nonmonotonic-poll',
  *find(view) {
    for (const { who, call, answer, position } of stepsOf(view)) {
      if (call.from === 'next' && position !== undefined && answer.from < position)
        yield `${who} was at ${position} and received ${answer.from}`;
    }
  },
};

function* neighbours({ answer }: Step): Iterable<{ before: number; offset: number }> {
  let before = answer.from - 1;
  for (const { offset } of answer.records) {
    yield { before, offset };
    before = offset;
  }
}

/** An offset is missing within one response. */
export const INT_POLL_SKIP: Rule = {
  name: 'int-poll-skip',
  *find(view) {
    if (view.compaction !== undefined) return;
    for (const step of stepsOf(view))
      for (const { before, offset } of neighbours(step))
        if (offset > before + 1) yield `${step.who} received ${offset} where ${before + 1} was due`;
  },
};

/** An offset within one response is not higher than the one before it. */
export const INT_NONMONOTONIC_POLL: Rule = {
  name: 'int-nonmonotonic-poll',
  *find(view) {
    for (const step of stepsOf(view))
      for (const { before, offset } of neighbours(step))
        if (offset <= before) yield `${step.who} received ${offset} after ${before}`;
  },
};

/** Compacted records may be skipped, but none may be repeated. */
function isElsewhere(view: PartitionView, at: number, due: number): boolean {
  return view.compaction === undefined ? at !== due : at < due;
}

/** A response begins at another offset than requested. */
export const WRONG_START: Rule = {
  name: 'wrong-start',
  *find(view) {
    for (const { who, call, answer } of stepsOf(view))
      if (typeof call.from === 'number' && isElsewhere(view, answer.from, call.from))
        yield `${who} requested ${call.from} and received ${answer.from}`;
  },
};

/** The next offset of a response is not the one after its last record. */
export const WRONG_NEXT: Rule = {
  name: 'wrong-next',
  *find(view) {
    for (const { who, answer } of stepsOf(view)) {
      const end = (answer.records.at(-1)?.offset ?? answer.from - 1) + 1;
      if (isElsewhere(view, answer.next, end))
        yield `${who} received records up to ${end} and sent on to ${answer.next}`;
    }
  },
};

/** A response has records at or after its tail, which were not committed there. */
export const READ_PAST_TAIL: Rule = {
  name: 'read-past-tail',
  *find(view) {
    for (const { who, answer } of stepsOf(view)) {
      const last = answer.records.at(-1)?.offset ?? -1;
      if (answer.tail !== undefined && last >= answer.tail) yield `${who} received ${last}; the tail is ${answer.tail}`;
    }
  },
};

/** A reader that continued at its own position received OUT_OF_RANGE. */
export const LOST_POSITION: Rule = {
  name: 'lost-position',
  *find(view) {
    for (const { call, answer } of view.answered) {
      if (call.kind !== 'read' || call.from !== 'next' || answer?.kind !== 'failed') continue;
      if (answer.code === 'OUT_OF_RANGE') yield `${call.client} went on where it was and received OUT_OF_RANGE`;
    }
  },
};

/** A read below the log start returned nothing instead of TRIMMED. */
export const TRIM_LIE: Rule = {
  name: 'trim-lie',
  *find(view) {
    for (const { who, answer } of stepsOf(view))
      if (answer.records.length === 0 && answer.from < (answer.earliest ?? 0))
        yield `${who} received nothing at ${answer.from}, below the log start ${answer.earliest}`;
  },
};

/** A reader received TRIMMED for an offset that was not below the log start. */
export const FALSE_TRIM: Rule = {
  name: 'false-trim',
  *find(view) {
    const positions = new Map<string, number>();
    for (const { call, answer } of view.answered) {
      if (call.kind !== 'read') continue;
      const asked = call.from === 'next' ? positions.get(call.client) : call.from;
      if (answer?.kind === 'trimmed' && typeof asked === 'number' && asked >= answer.earliest)
        yield `${call.client} requested ${asked} and received TRIMMED: earliest is ${answer.earliest}`;
      if (answer?.kind === 'records') positions.set(call.client, answer.next);
      if (answer?.kind === 'trimmed') positions.set(call.client, answer.earliest);
    }
  },
};

/** The log start moved further than any trim requested, without retention. */
export const UNASKED_TRIM: Rule = {
  name: 'unasked-trim',
  *find(view) {
    if (view.hasRetention) return;
    const asked = new TrimsAsked(view);
    for (const done of view.answered) {
      const before = asked.upTo(done.endedLine);
      const earliest = logStartOf(done.answer) ?? 0;
      if (earliest > before)
        yield `${done.call.client} received log start ${earliest}; trims were requested up to ${before}`;
    }
    for (const { node, earliest } of view.replicas) {
      const before = asked.upTo(Number.POSITIVE_INFINITY);
      if (earliest > before) yield `${node} begins at ${earliest}; trims were requested up to ${before}`;
    }
  },
};

/** The highest trim that began before a line; call it with ascending lines. */
class TrimsAsked {
  readonly #trims: readonly Done[];
  #at = 0;
  #before = 0;

  constructor(view: PartitionView) {
    this.#trims = view.calls.filter(({ call }) => call.kind === 'trim');
  }

  upTo(line: number): number {
    for (; this.#at < this.#trims.length && this.#trims[this.#at]!.beganLine < line; this.#at += 1) {
      const { call } = this.#trims[this.#at]!;
      if (call.kind === 'trim') this.#before = Math.max(this.#before, call.before);
    }
    return this.#before;
  }
}
