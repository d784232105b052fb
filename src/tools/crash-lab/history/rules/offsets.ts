/**
 * Rules for offsets: each offset has one record and each record one offset, and a batch is stored without gaps at the
 * acknowledged offset.
 */

import type { Batch } from '../calls.ts';
import type { Rule } from '../rule.ts';
import { type PartitionView, tailOf } from '../view.ts';

/** Two readers received different records at the same offset. */
export const INCONSISTENT_OFFSET: Rule = {
  name: 'inconsistent-offset',
  *find(view) {
    for (const { first, second } of view.conflicts) {
      if (first.isReplica && second.isReplica) continue;
      yield `${first.who} received ${describe(first)} at ${first.offset}, ${second.who} ${describe(second)}`;
    }
  },
};

function describe({ value, time, term }: { value: string; time?: number; term?: number }): string {
  return `${value}${term === undefined ? '' : ` of term ${term}`}${time === undefined ? '' : ` of ${time} ms`}`;
}

/** A record was acknowledged with another offset, term or time than it is read with. */
export const ACK_OF_ANOTHER: Rule = {
  name: 'ack-of-another',
  *find(view) {
    for (const { attempts, values } of view.batches) {
      for (const { answer } of attempts) {
        if (answer?.kind !== 'acked' || answer.offset === null) continue;
        for (const [at, value] of values.entries()) {
          const offset = answer.offset + at;
          const there = view.byOffset.get(offset) ?? view.byValue.get(value);
          if (there === undefined) continue;
          const isOther = there.offset !== offset || there.value !== value;
          if (isOther || differs(there.term, answer.term) || differs(there.time, answer.time))
            yield `${describe({ ...answer, value })} was acknowledged at ${offset}; ${describe(there)} is read at ${there.offset}`;
        }
      }
    }
  },
};

function differs(a: number | undefined, b: number | undefined): boolean {
  return a !== undefined && b !== undefined && a !== b;
}

/** Two batches were acknowledged at the same offset. */
export const OFFSET_REUSE: Rule = {
  name: 'offset-reuse',
  *find(view) {
    const taken = new Map<number, Batch>();
    for (const batch of view.batches) {
      if (batch.ackedOffset === undefined) continue;
      for (const [at, value] of batch.values.entries()) {
        const other = taken.get(batch.ackedOffset + at);
        if (other !== undefined)
          yield `${other.values[0]} and ${value} were both acknowledged at ${batch.ackedOffset + at}`;
        taken.set(batch.ackedOffset + at, batch);
      }
    }
  },
};

/** Two attempts at the same batch were acknowledged at different offsets. */
export const TWO_ACKS: Rule = {
  name: 'two-acks',
  *find(view) {
    for (const { attempts, values, ackedOffset } of view.batches) {
      for (const { answer } of attempts) {
        if (answer?.kind === 'acked' && answer.offset !== null && answer.offset !== ackedOffset)
          yield `${values[0]} was acknowledged at ${ackedOffset} and at ${answer.offset}`;
      }
    }
  },
};

/** The same record is at two offsets. */
export const DUPLICATE: Rule = {
  name: 'duplicate',
  *find(view) {
    for (const { first, second } of view.duplicates)
      yield `${first.value} lies at ${first.offset} (${first.who}) and at ${second.offset} (${second.who})`;
  },
};

/** Only a part of a batch is in the log, or its records are apart, or the log was reported to end within it. */
export const TORN_BATCH: Rule = {
  name: 'torn-batch',
  *find(view) {
    const inside = new Map<number, string>();
    for (const { values } of view.batches) {
      const seen = values.flatMap((value, at) => {
        const witness = view.byValue.get(value);
        return witness === undefined ? [] : [{ value, first: witness.offset - at }];
      });
      if (seen.length === 0) continue;
      const { first, value } = seen[0]!;
      const stray = seen.find((other) => other.first !== first);
      if (stray !== undefined) yield `${stray.value} lies apart from ${value}`;
      const absent = values.find((other, at) => !view.byValue.has(other) && isElsewhere(view, first + at));
      if (absent !== undefined) yield `${value} is there without ${absent}`;
      for (let at = 1; at < values.length; at += 1) inside.set(first + at, values[at]!);
    }
    for (const { call, answer } of view.answered) {
      const cut = inside.get(tailOf(answer) ?? -1);
      if (cut !== undefined)
        yield `${call.client} received a tail within its batch: the log ended before ${cut}, within its batch`;
    }
  },
};

/** Whether the offset is known to hold another record, or none. */
function isElsewhere(view: PartitionView, offset: number): boolean {
  return view.byOffset.has(offset) || (view.finalTail !== undefined && offset >= view.finalTail);
}
