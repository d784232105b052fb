/** Invariants of the holds of transactions, one function each. They run for each change, and when a snapshot loads. */
import { assertEach, type ClaimedRow } from '../../../machines/index.ts';
import type { Group, Hold, SavedPosition } from './types.ts';

export interface HoldChange {
  readonly hold: Hold;
  /** What its slot had before. */
  readonly before: Hold | undefined;
  /** A row of its claim whose position another slot holds. */
  readonly contested: ClaimedRow | undefined;
}

export interface HeldPositionChange {
  readonly held: ClaimedRow;
  readonly before: SavedPosition | undefined;
  readonly after: SavedPosition | undefined;
}

export interface HoldEnd {
  readonly hold: Hold;
  readonly group: Group | undefined;
}

function isActive({ claim }: Hold): boolean {
  return claim.group !== '';
}

function refusalHoldsNothing({ hold }: HoldChange): string | undefined {
  return hold.verdict === 'held' || !isActive(hold) ? undefined : `slot ${hold.slot}, verdict ${hold.verdict}`;
}

function serialNeverFalls({ hold, before }: HoldChange): string | undefined {
  if (before === undefined || before.serial <= hold.serial) return undefined;
  return `slot ${hold.slot} had serial ${before.serial}, now ${hold.serial}`;
}

function verdictStands({ hold, before }: HoldChange): string | undefined {
  if (before?.serial !== hold.serial || before.verdict === hold.verdict) return undefined;
  return `slot ${hold.slot} had the verdict ${before.verdict}, now ${hold.verdict}`;
}

function endedHoldStaysEnded({ hold, before }: HoldChange): string | undefined {
  if (before?.serial !== hold.serial || isActive(before) || !isActive(hold)) return undefined;
  return `slot ${hold.slot}, serial ${hold.serial}`;
}

/** A new owner of the held partition waits for the end of the hold, and would not hear of a silent replacement. */
function holdEndsBeforeSlotIsReused({ hold, before }: HoldChange): string | undefined {
  if (before === undefined || before.serial === hold.serial || !isActive(before)) return undefined;
  return `slot ${hold.slot} holds serial ${before.serial}, and gets ${hold.serial}`;
}

function positionHasOneHold({ hold, contested }: HoldChange): string | undefined {
  return contested && `slot ${hold.slot} claims partition ${contested.partition} of topic ${contested.topicId}`;
}

function heldPositionNeverFalls({ before, after }: HeldPositionChange): string | undefined {
  return (before?.next ?? 0) <= (after?.next ?? 0) ? undefined : `position ${before?.next}, now ${after?.next}`;
}

function heldPositionStaysBeforeBatch({ held, after }: HeldPositionChange): string | undefined {
  return (after?.next ?? 0) <= held.from ? undefined : `position ${after?.next}, batch from ${held.from}`;
}

/** A claim without rows needs no owner, so its group may never have existed. */
function groupOutlastsItsHold({ hold, group }: HoldEnd): string | undefined {
  if (hold.claim.rows.length === 0 || group?.isLock === false) return undefined;
  return `group ${hold.claim.group} of slot ${hold.slot} is ${group === undefined ? 'gone' : 'a lock'}`;
}

const OF_HOLD = [
  refusalHoldsNothing,
  serialNeverFalls,
  verdictStands,
  endedHoldStaysEnded,
  holdEndsBeforeSlotIsReused,
  positionHasOneHold,
];
const OF_HELD_POSITION = [heldPositionNeverFalls, heldPositionStaysBeforeBatch];
const OF_END = [groupOutlastsItsHold];

export function assertHoldChange(change: HoldChange): void {
  assertEach('coordinator', OF_HOLD, change);
}

export function assertHeldPositionChange(change: HeldPositionChange): void {
  assertEach('coordinator', OF_HELD_POSITION, change);
}

export function assertHoldEnd(end: HoldEnd): void {
  assertEach('coordinator', OF_END, end);
}
