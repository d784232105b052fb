/** Rules for the results of appends: no acknowledged record is lost, and no refused one is in the log. */

import type { Batch, Replica } from '../calls.ts';
import type { Sighting } from '../history.ts';
import type { Rule } from '../rule.ts';
import { logStartOf, type PartitionView, tailOf } from '../view.ts';

/** The records of an acknowledged batch that were never read, with their acknowledged offsets. */
function* unread(view: PartitionView, batch: Batch): Iterable<{ value: string; offset: number }> {
  if (batch.ackedOffset === undefined) return;
  for (const [at, value] of batch.values.entries()) {
    const offset = batch.ackedOffset + at;
    // ACK_OF_ANOTHER finds another record at this offset.
    if (!view.byValue.has(value) && !view.byOffset.has(offset) && !view.mayLack(offset)) yield { value, offset };
  }
}

/** A record was acknowledged but never read, although a reader went past it or read the whole log. */
export const LOST_WRITE: Rule = {
  name: 'lost-write',
  *find(view) {
    const isWhole = view.replicas.length > 0;
    const start = isWhole ? keptFrom(view) : trimmedTo(view);
    for (const batch of view.batches) {
      if (batch.ackedLine === undefined) continue;
      for (const { value, offset } of unread(view, batch)) {
        if (offset >= start && (isWhole || offset < view.seenEnd))
          yield `${value}, acknowledged at ${offset}, is nowhere`;
      }
      const isForgotten = batch.ackedOffset === undefined && batch.values.every((value) => !view.byValue.has(value));
      if (isForgotten && isWhole && start === 0 && view.compaction === undefined)
        yield `${batch.values[0]}, acknowledged as a duplicate, is nowhere`;
    }
  },
};

/** Records before this offset may have been trimmed before they were read. */
function keptFrom(view: PartitionView): number {
  return Math.min(...view.replicas.map(({ earliest }) => earliest));
}

/** Like keptFrom(), for a history without replicas: returns the highest log start in any result. */
function trimmedTo(view: PartitionView): number {
  let start = 0;
  for (const { answer } of view.answered) start = Math.max(start, logStartOf(answer) ?? 0);
  return start;
}

/** After healing, a replica lacks records that another replica holds. */
export const LOST_ON_NODE: Rule = {
  name: 'lost-on-node',
  *find(view) {
    const tail = view.finalTail ?? 0;
    for (const { node, earliest, records, tail: own } of view.replicas) {
      const held = new Set(records.map(({ offset }) => offset));
      const missing: number[] = [];
      for (const offset of view.byOffset.keys())
        if (offset >= earliest && offset < tail && !held.has(offset) && !view.mayLack(offset)) missing.push(offset);
      if (missing.length === 0 && own === tail) continue;
      const lack = `${missing.length} in its ${where(records, missing)}: ${list(missing)}`;
      yield `${node} ends at ${own} of ${tail} and lacks ${lack}`;
    }
  },
};

function where(records: readonly Sighting[], missing: readonly number[]): 'prefix' | 'middle' | 'end' {
  const first = records[0]?.offset ?? 0;
  const last = records.at(-1)?.offset ?? -1;
  if (missing.some((offset) => offset > first && offset < last)) return 'middle';
  return missing.some((offset) => offset < first) ? 'prefix' : 'end';
}

function list(offsets: readonly number[]): string {
  return offsets.length <= 5 ? offsets.join(', ') : `${offsets.slice(0, 5).join(', ')}, ...`;
}

/** A replica has lost the tombstone of a key but still holds the deleted record, so its readers see the key again. */
export const DELETION_FORGOTTEN: Rule = {
  name: 'deletion-forgotten',
  *find(view) {
    if (view.compaction === undefined) return;
    for (const { node, earliest, records } of view.replicas) {
      const last = new Map<string, number>();
      for (const { value, offset } of records) {
        const key = view.keys.keyOf(value);
        if (key !== undefined) last.set(key, offset);
      }
      for (const [key, offset] of last) {
        const deletion = view.keys.deletionAfter(key, offset);
        if (deletion !== undefined && deletion >= earliest)
          yield `${node} holds ${key} as of ${offset}, and not its deletion at ${deletion}`;
      }
    }
  },
};

/** After healing, a reader with enough time did not receive an acknowledged record. */
export const UNSEEN: Rule = {
  name: 'unseen',
  *find(view) {
    for (const { client, line } of view.drained) {
      const promised = ackedEnd(view, line);
      const position = positionOf(view, client, line);
      if (position < promised) yield `${client} came to ${position} only; ${promised - 1} was acknowledged`;
    }
  },
};

/** The offset after the last record that was acknowledged before a line. */
function ackedEnd(view: PartitionView, line: number): number {
  let end = 0;
  for (const { ackedLine, ackedOffset, values } of view.batches)
    if (ackedLine !== undefined && ackedLine < line && ackedOffset !== undefined)
      end = Math.max(end, ackedOffset + values.length);
  return end;
}

function positionOf(view: PartitionView, client: string, line: number): number {
  let position = 0;
  for (const { call, answer, endedLine } of view.answered) {
    if (call.kind !== 'read' || call.client !== client || endedLine > line) continue;
    if (answer?.kind === 'records') position = answer.next;
    if (answer?.kind === 'trimmed') position = answer.earliest;
  }
  return position;
}

/** A record was read although every attempt to append it was reported as having had no effect. */
export const ABORTED_READ: Rule = {
  name: 'aborted-read',
  *find(view) {
    for (const [value, { offset, who }] of view.byValue) {
      if (view.sent.get(value)?.batch.isRefused) yield `${who} received the refused ${value} at ${offset}`;
    }
  },
};

/** A record was read that no client has sent. */
export const PHANTOM: Rule = {
  name: 'phantom',
  *find(view) {
    for (const [value, { offset, who }] of view.byValue) {
      if (!view.sent.has(value)) yield `${who} received ${value} at ${offset}; no client sent it`;
    }
  },
};

/** A record was read before its first possible append began. */
export const FUTURE_READ: Rule = {
  name: 'future-read',
  *find(view) {
    for (const [value, { offset, who, line }] of view.byValue) {
      const batch = view.sent.get(value)?.batch;
      if (batch !== undefined && !batch.isRefused && line < batch.beganLine)
        yield `${who} received ${value} at ${offset} before it was sent`;
    }
  },
};

/** A record was read, or counted in a tail, but the log ends before it: it was visible before it was committed. */
export const VANISHED_READ: Rule = {
  name: 'vanished-read',
  *find(view) {
    const tail = view.finalTail;
    if (tail === undefined) return;
    for (const [offset, { value, who }] of view.byOffset) {
      if (offset >= tail) yield `${who} received ${value} at ${offset}; the log ends at ${tail}`;
    }
    for (const { call, answer } of view.answered) {
      const end = tailOf(answer) ?? 0;
      if (end > tail) yield `${call.client} received tail ${end}; the log ends at ${tail}`;
    }
  },
};

/** A record was served although its own checksum is wrong. */
export const WRONG_BYTES: Rule = {
  name: 'wrong-bytes',
  *find(view) {
    for (const { offset, value, who } of view.damaged) yield `${who} received damaged bytes at ${offset}: ${value}`;
  },
};

/** Two replicas hold different records, or different checksum chains, at the same offset. */
export const REPLICA_DIVERGENCE: Rule = {
  name: 'replica-divergence',
  *find(view) {
    for (const { first, second } of view.conflicts) {
      if (first.isReplica && second.isReplica)
        yield `${first.who} holds ${first.value} at ${first.offset}, ${second.who} holds ${second.value}`;
    }
    yield* chainsThatDiffer(view.replicas);
  },
};

function* chainsThatDiffer(replicas: readonly Replica[]): Iterable<string> {
  const known = new Map<number, { node: string; sum: string }>();
  for (const { node, chain } of replicas) {
    for (const { offset, sum } of chain ?? []) {
      const other = known.get(offset);
      if (other === undefined) known.set(offset, { node, sum });
      else if (other.sum !== sum) yield `chains differ at ${offset}: ${other.sum} on ${other.node}, ${sum} on ${node}`;
    }
  }
}
