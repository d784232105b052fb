/** The rules by which a row of the OptionTable follows its job through the queues of the partition. See STAGES. */
import type { OffsetSet } from './offset-set.ts';
import type { OptionRow, Stage } from './option-rows.ts';
import type { OptionTable } from './option-table.ts';
import type { Queue } from './queue.ts';

/** How long a free name finds its latest job. */
export const FREE_NAME_MS: number = 24 * 3_600_000;

export interface QueueSet {
  all(): Iterable<Queue>;
  /** The queues that run jobs, without the archives and the queue of redriven letters. */
  readonly working: readonly Queue[];
}

/** The state that the rules read. */
export interface StageInputs {
  readonly queues: QueueSet;
  readonly table: OptionTable;
  /** The duplicates and replaced jobs, which no queue starts. */
  readonly skipped: OffsetSet;
  readonly logStart: number;
}

/** Whether a queue has yet to run the job. Without a queue, an unfinished job stays so while its record exists. */
export function isUnfinished({ queues, skipped, logStart }: StageInputs, { offset, stage }: OptionRow): boolean {
  if (queues.working.length === 0)
    return (stage === 'taken' || stage === 'unfinished') && offset >= logStart && !skipped.has(offset);
  return queues.working.some((queue) => (queue.isDispatched(offset) ? !queue.isDecided(offset) : !skipped.has(offset)));
}

/** Whether a queue has the job back from a dead letter, and has not settled it. */
export function isRedriven({ working }: QueueSet, offset: number): boolean {
  return working.some((queue) => queue.find(offset)?.copy !== undefined);
}

/** Whether a job keeps others from the name that it holds. The answer does not wait for the row's next review. */
export function isTaken(inputs: StageInputs, holder: OptionRow, nowMs: number): boolean {
  const { stage, keepNameMs, untilMs } = holder;
  return (stage === 'taken' && keepNameMs > 0) || (stage === 'kept' && nowMs < untilMs) || isUnfinished(inputs, holder);
}

/** The row as it should be at a time: the same object if it is current, and undefined if it is no longer needed. */
export function reviewed(inputs: StageInputs, row: OptionRow, nowMs: number): OptionRow | undefined {
  const { stage, name, keepNameMs, untilMs } = row;
  if (isUnfinished(inputs, row)) {
    if (stage !== 'dead') return stage === 'unfinished' ? row : inStage(row, 'taken');
    const holder = name && inputs.table.holderOf(name);
    const isFree = name !== undefined && (holder === undefined || !isTaken(inputs, holder, nowMs));
    return inStage(row, isFree ? 'taken' : 'unfinished');
  }
  if (stage === 'unfinished' || stage === 'dead') return withoutName(inputs, row);
  const freeFromMs = stage === 'taken' ? nowMs + keepNameMs : stage === 'kept' ? untilMs : untilMs - FREE_NAME_MS;
  if (stage !== 'free' && nowMs < freeFromMs) return inStage(row, 'kept', freeFromMs);
  return nowMs < freeFromMs + FREE_NAME_MS ? inStage(row, 'free', freeFromMs + FREE_NAME_MS) : withoutName(inputs, row);
}

/** The row of a job that holds no name. A dead job keeps its options for a redrive. */
export function withoutName(inputs: StageInputs, row: OptionRow): OptionRow | undefined {
  if (isUnfinished(inputs, row)) return inStage(row, 'unfinished');
  for (const queue of inputs.queues.all()) {
    if (queue.dead.has(row.offset) || queue.open.get(row.offset)?.reason !== undefined) return inStage(row, 'dead');
  }
  return undefined;
}

function inStage(row: OptionRow, stage: Stage, untilMs = 0): OptionRow {
  return row.stage === stage && row.untilMs === untilMs ? row : { ...row, stage, untilMs };
}
