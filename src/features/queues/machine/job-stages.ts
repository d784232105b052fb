/** The rules by which a row of the OptionTable follows its job through the queues of the partition. See STAGES. */
import type { OffsetSet } from './offset-set.ts';
import { isFreeName, type OptionRow, type Stage } from './option-rows.ts';
import type { OptionTable } from './option-table.ts';
import type { Queue } from './queue.ts';

/** How long a free name finds its latest job, at least. */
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
  /** Whether free names stay until the leader evicts them. */
  readonly keepsNames: boolean;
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
  if (!isFreeName(stage) && nowMs < freeFromMs) return inStage(row, 'kept', freeFromMs);
  const endMs = freeFromMs + FREE_NAME_MS;
  if (!inputs.keepsNames) return nowMs < endMs ? inStage(row, 'free', endMs) : withoutName(inputs, row);
  if (isDead(inputs.queues, row.offset)) return inStage(row, 'free-dead', endMs);
  // The history of a dead job begins when it is dropped.
  return inStage(row, 'free', stage === 'free-dead' ? Math.max(endMs, Math.floor(nowMs)) : endMs);
}

/** The row of a job that holds no name. A dead job keeps its options for a redrive. */
export function withoutName(inputs: StageInputs, row: OptionRow): OptionRow | undefined {
  if (isUnfinished(inputs, row)) return inStage(row, 'unfinished');
  return isDead(inputs.queues, row.offset) ? inStage(row, 'dead') : undefined;
}

function isDead(queues: QueueSet, offset: number): boolean {
  for (const { dead, open } of queues.all())
    if (dead.has(offset) || open.get(offset)?.reason !== undefined) return true;
  return false;
}

function inStage(row: OptionRow, stage: Stage, untilMs = 0): OptionRow {
  return row.stage === stage && row.untilMs === untilMs ? row : { ...row, stage, untilMs };
}
