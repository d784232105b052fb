/** Replaces the offsets of a history by their ranks, because the history checker takes every hole for a loss. */
import type { HistoryEvent } from '../../../src/tools/crash-lab/history/index.ts';
import type { Gaps } from './gaps.ts';

/** The fields of events that are positions. */
const POSITIONS = ['from', 'next', 'earliest', 'tail', 'atLeast', 'before', 'logEnd', 'targetTail'];

/** @throws Violation if a record is in a gap, or a call has succeeded with a position in a gap. */
export function denseHistory(events: readonly HistoryEvent[], gapsOf: (partition: string) => Gaps): HistoryEvent[] {
  const partitions = new Map<number, string>();
  const served = new Set(
    events.flatMap((event) => (event.kind === 'records' || event.kind === 'done' ? event.op : [])),
  );
  return events.map((event) => {
    if (event.kind === 'healed') return event;
    const partition = 'partition' in event ? event.partition : partitions.get(event.op)!;
    if ('op' in event) partitions.set(event.op, partition);
    const gaps = gapsOf(partition);
    if (gaps.ranges.length === 0) return event;
    // A client may guess a position beyond the tail just before a gap begins there.
    const mayGuess = (event.kind === 'read' || event.kind === 'trim') && !served.has(event.op);
    const dense: Record<string, unknown> = { ...event };
    for (const field of POSITIONS) {
      const position = dense[field];
      if (typeof position === 'number') dense[field] = mayGuess ? gaps.countBelow(position) : gaps.rankAt(position);
    }
    if (event.kind === 'acked' && event.offset !== null) dense.offset = gaps.rankOf(event.offset);
    if ('records' in event) dense.records = event.records.map((one) => ({ ...one, offset: gaps.rankOf(one.offset) }));
    return dense as HistoryEvent;
  });
}
