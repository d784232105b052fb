/** Invariants of the slots of a home, one function each. They run for each commit that is stored, changed or loaded. */
import { assertEach } from '../../../machines/index.ts';
import { type Commit, SLOTS } from './commands.ts';

export interface SlotChange {
  readonly commit: Commit;
  /** The commit that the slot has been running. */
  readonly running: Commit | undefined;
  /** The last serial that the slot has used, or 0. */
  readonly lastSerial: number;
}

/** Coordinators number the slots of all homes consecutively, so a higher slot would belong to the next home. */
function slotWithinHome({ commit }: SlotChange): string | undefined {
  return commit.slot < SLOTS ? undefined : `slot ${commit.slot}`;
}

function slotRunsOneCommit({ commit, running }: SlotChange): string | undefined {
  if (running === undefined || running.serial === commit.serial) return undefined;
  return `slot ${commit.slot} runs serial ${running.serial}, and gets ${commit.serial}`;
}

/** Coordinators and targets would take a commit with a used serial for a repeat, and ignore it. */
function serialGrowsWithEachCommit({ commit, running, lastSerial }: SlotChange): string | undefined {
  if (running === undefined ? commit.serial > lastSerial : commit.serial === lastSerial) return undefined;
  return `slot ${commit.slot} has used serial ${lastSerial}, its commit has ${commit.serial}`;
}

/** An operator may drop parts. All else must be the same for each leader that repeats the commit. */
function contentNeverChanges({ commit, running }: SlotChange): string | undefined {
  if (running === undefined || running === commit) return undefined;
  const stored = new Set(running.parts);
  const isSame = commit.index === running.index && commit.claim === running.claim;
  return isSame && commit.parts.every((part) => stored.has(part)) ? undefined : `the commit of entry ${running.index}`;
}

const OF_SLOT = [slotWithinHome, slotRunsOneCommit, serialGrowsWithEachCommit, contentNeverChanges];

export function assertSlotChange(change: SlotChange): void {
  assertEach('transactions', OF_SLOT, change);
}
