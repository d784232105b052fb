/** Rules for order: real-time order, the order of each writer, and that of append times and terms. */

import type { Batch, Done } from '../calls.ts';
import type { Rule } from '../rule.ts';
import type { PartitionView } from '../view.ts';

/** One past the last offset that an answer shows to be committed. */
export function shownEnd(view: PartitionView, { call, answer }: Done): number {
  if (answer?.kind === 'acked' && answer.offset !== null && call.kind === 'append')
    return answer.offset + call.values.length;
  if (answer?.kind === 'tailIs') return answer.tail;
  if (answer?.kind === 'records') return Math.max(answer.tail ?? 0, (answer.records.at(-1)?.offset ?? -1) + 1);
  // The ack has no offset, so the offset at which the batch was read counts.
  if (answer?.kind === 'acked' && call.kind === 'append') {
    const witness = view.byValue.get(call.values.at(-1)!);
    return witness === undefined ? 0 : witness.offset + 1;
  }
  return 0;
}

/** Returns, for each given line, how far the log was known to reach from the calls that had ended before it. */
export function knownEnds(view: PartitionView, lines: readonly number[]): Map<number, number> {
  const ends = new Map<number, number>();
  let at = 0;
  let end = 0;
  for (const line of [...lines].sort((a, b) => a - b)) {
    for (; at < view.answered.length && view.answered[at]!.endedLine < line; at += 1)
      end = Math.max(end, shownEnd(view, view.answered[at]!));
    ends.set(line, end);
  }
  return ends;
}

/** An append began after the log had reached an offset, but its records are before that offset. */
export const RT_ORDER: Rule = {
  name: 'rt-order',
  *find(view) {
    const located = view.batches.flatMap((batch) => {
      const offset = view.offsetOf(batch);
      return offset === undefined || batch.isRefused ? [] : [{ batch, offset }];
    });
    const ends = knownEnds(
      view,
      located.map(({ batch }) => batch.beganLine),
    );
    for (const { batch, offset } of located) {
      const end = ends.get(batch.beganLine)!;
      // FUTURE_READ reports a record that was read before it was sent.
      const line = view.byOffset.get(offset)?.line;
      if (line !== undefined && line < batch.beganLine) continue;
      if (offset < end) yield `${batch.values[0]} lies at ${offset}; the log reached ${end} before it was sent`;
    }
  },
};

/** Returns the batches whose offset is known, in log order. */
function inLogOrder(view: PartitionView): { batch: Batch; offset: number }[] {
  return view.batches
    .flatMap((batch) => {
      const offset = view.offsetOf(batch);
      return offset === undefined ? [] : [{ batch, offset }];
    })
    .sort((a, b) => a.offset - b.offset);
}

/** A later batch of a client is before an earlier one. */
export const NONMONOTONIC_SEND: Rule = {
  name: 'nonmonotonic-send',
  *find(view) {
    const last = new Map<string, { order: number; value: string }>();
    for (const { batch } of inLogOrder(view)) {
      for (const [stream, order] of streamsOf(batch)) {
        const before = last.get(stream);
        if (before !== undefined && order <= before.order) yield `${batch.values[0]} lies after ${before.value}`;
        if (before === undefined || order > before.order) last.set(stream, { order, value: batch.values[0]! });
      }
    }
  },
};

/** The orders a batch belongs to: its client's, and its producer's within an epoch. */
function* streamsOf({ client, order, producer }: Batch): Iterable<[string, number]> {
  if (order !== undefined) yield [`client ${client}`, order];
  if (producer !== undefined) yield [`producer ${producer.id} ${producer.epoch}`, producer.sequence];
}

/** A batch of a fenced epoch is after a batch of a higher epoch. */
export const FENCED_APPEND: Rule = {
  name: 'fenced-append',
  *find(view) {
    const highest = new Map<string, { epoch: number; value: string }>();
    for (const { batch } of inLogOrder(view)) {
      if (batch.producer === undefined) continue;
      const { id, epoch } = batch.producer;
      const before = highest.get(id);
      if (before !== undefined && epoch < before.epoch)
        yield `${batch.values[0]} of epoch ${epoch} lies after ${before.value} of epoch ${before.epoch}`;
      else highest.set(id, { epoch, value: batch.values[0]! });
    }
  },
};

/** A batch of an idempotent producer is in the log, but the one before it, of the same epoch, is not. */
export const SEQUENCE_GAP: Rule = {
  name: 'sequence-gap',
  *find(view) {
    const due = new Map<string, { next: number; unread: number }>();
    const holes = new Holes(view);
    for (const { batch, offset } of inLogOrder(view)) {
      if (batch.producer === undefined) continue;
      const { id, epoch, sequence } = batch.producer;
      const key = `${id} ${epoch}`;
      const unread = holes.below(offset);
      const { next, unread: unreadThen } = due.get(key) ?? { next: 0, unread: 0 };
      // A batch that was trimmed before anybody read it may have been the missing one.
      if (sequence > next && unread === unreadThen)
        yield `${batch.values[0]} has sequence ${sequence} of epoch ${epoch}; ${next} was due`;
      due.set(key, { next: sequence + batch.values.length, unread });
    }
  },
};

/** Counts the offsets that were never read; call it with ascending offsets. */
class Holes {
  readonly #view: PartitionView;
  #at = 0;
  #count = 0;

  constructor(view: PartitionView) {
    this.#view = view;
  }

  below(offset: number): number {
    for (; this.#at < offset; this.#at += 1) if (!this.#view.byOffset.has(this.#at)) this.#count += 1;
    return this.#count;
  }
}

function* steps(view: PartitionView, of: 'time' | 'term'): Iterable<string> {
  const stamped = [...view.byOffset.values()].filter((witness) => witness[of] !== undefined);
  stamped.sort((a, b) => a.offset - b.offset);
  for (const [at, later] of stamped.entries()) {
    const earlier = stamped[at - 1];
    if (earlier !== undefined && later[of]! < earlier[of]!)
      yield `${of} ${later[of]} at ${later.offset} is below ${earlier[of]} at ${earlier.offset}`;
  }
}

/** The append time of a record is before that of an earlier record. */
export const TIME_BACK: Rule = {
  name: 'time-back',
  find: (view) => steps(view, 'time'),
};

/** The term of a record is lower than that of an earlier record. */
export const TERM_BACK: Rule = {
  name: 'term-back',
  find: (view) => steps(view, 'term'),
};
