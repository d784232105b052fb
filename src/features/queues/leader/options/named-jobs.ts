/** Searches the table of a partition for the named jobs that added partitions would part from their names, or have. */
import type { QueueContext } from '../../context.ts';
import { ARCHIVE_PREFIX, type Queue, type Queues } from '../../machine/index.ts';

/** How many rows are examined between two yields. */
const ROWS_AT_ONCE = 2_000;

/** Yields the ascending offsets of the named jobs in [from, before) that the table has, a page at a time. */
export async function* namedJobsIn(
  { nextTick }: Pick<QueueContext, 'nextTick'>,
  machine: Queues,
  from: number,
  before: number,
): AsyncGenerator<readonly number[]> {
  for (let first = from; ; await nextTick()) {
    const rows = machine.admitted.table.rowsIn(first, before - 1, ROWS_AT_ONCE);
    const named = rows.filter(({ name }) => name !== undefined).map(({ offset }) => offset);
    if (named.length > 0) yield named;
    if (rows.length < ROWS_AT_ONCE) return;
    first = rows.at(-1)!.offset + 1;
  }
}

/** Whether a named job may still run, above all after a redrive, although it does not count as holding its name. */
export async function hasRevivableNames(context: Pick<QueueContext, 'nextTick'>, machine: Queues): Promise<boolean> {
  const mayRun = (queue: Queue, offset: number): boolean => {
    if (!queue.isDispatched(offset)) return !machine.admitted.skipped.has(offset);
    const archive = machine.get(ARCHIVE_PREFIX + queue.name);
    return !queue.isSettled(offset) || queue.dead.has(offset) || archive?.dead.has(offset) === true;
  };
  for await (const offsets of namedJobsIn(context, machine, 0, Number.POSITIVE_INFINITY)) {
    if (offsets.some((offset) => machine.working.some((queue) => mayRun(queue, offset)))) return true;
  }
  return false;
}
