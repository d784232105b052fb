/**
 * Replays a log from its latest snapshot to its end: entries that are known to be committed are applied, the others are
 * pending. Damaged entries are first repaired from peers, for as long as that takes, since a replica that does not know
 * its own log must not vote or acknowledge (R19). Meanwhile it supplies its intact entries to others, so that a group
 * recovers from damage at different positions on every replica.
 */

import { type Log, type LogEntry, type LogIndex, StorageError } from '../../../storage/index.ts';
import type { Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { EntryRepair } from '../repair/entry-repair.ts';
import { isTermKnown } from '../repair/entry-supply.ts';
import type { PartitionState } from './partition-state.ts';
import { PendingEntries } from './pending-entries.ts';

const READ_BYTES = 1024 * 1024;
/** The delay between two attempts to find a peer that has the entry. */
const RETRY_MS = 500;

export interface ReplayParts {
  readonly log: Log;
  readonly state: PartitionState;
  readonly entryRepair: EntryRepair;
  readonly timers: Timers;
  /** True while the node stops: waiting for peers ends. */
  isStopping(): boolean;
}

/**
 * @throws StorageError CLOSED when the node stops before the damaged entries are repaired; CORRUPT when no replica has
 * one of them any more.
 */
export async function replay(parts: ReplayParts): Promise<PendingEntries> {
  const { log, state } = parts;
  await learnTerms(parts);
  const pending = new PendingEntries();
  let next: LogIndex = state.appliedIndex + 1;
  while (next <= log.lastIndex) {
    for (const entry of await readIntact(parts, next)) {
      next = entry.header.index + 1;
      if (entry.header.index <= log.commitHint) {
        state.apply(entry.header, entry.payload);
      } else {
        state.producers.appended(entry.header);
        pending.push(entry);
      }
    }
  }
  return pending;
}

/**
 * Replaces guessed terms by real ones, because the Raft core compares the terms of all entries, also of applied ones.
 */
async function learnTerms(parts: ReplayParts): Promise<void> {
  const { log, entryRepair } = parts;
  for (let index = damagedUpToGuess(log); index !== undefined; index = damagedUpToGuess(log)) {
    if (!(await entryRepair.repair(index))) await waitForPeers(parts, index);
  }
}

/**
 * Returns the start of the run of damaged entries that reaches one whose term is a guess. The log may have to be
 * truncated at that entry, and it cannot end right after a damaged one.
 */
function damagedUpToGuess(log: Log): LogIndex | undefined {
  let first: LogIndex | undefined;
  let last: LogIndex | undefined;
  for (const { firstIndex, lastIndex } of log.damage) {
    if (last === undefined || firstIndex !== last + 1) first = firstIndex;
    if (!isTermKnown(log, firstIndex)) return first;
    last = lastIndex;
  }
  return undefined;
}

/** @throws StorageError CORRUPT when waiting is useless and the whole log has to be replaced. */
async function waitForPeers({ entryRepair, timers, isStopping }: ReplayParts, index: LogIndex): Promise<void> {
  if (isStopping()) throw new StorageError('CLOSED', 'stopped while waiting for a peer to supply damaged entries');
  const why = entryRepair.whyBeyondRepair(index);
  if (why !== undefined) throw new StorageError('CORRUPT', `entry ${index} is damaged, and ${why}`, { index });
  await sleep(timers, RETRY_MS);
}

async function readIntact(parts: ReplayParts, from: LogIndex): Promise<LogEntry[]> {
  const { log, entryRepair, isStopping } = parts;
  let repaired: LogIndex | undefined;
  for (;;) {
    try {
      return await log.read(from, READ_BYTES);
    } catch (error) {
      if (!(error instanceof StorageError) || error.code !== 'CORRUPT' || error.index === undefined) throw error;
      if (isStopping()) throw new StorageError('CLOSED', 'stopped while waiting for a peer to supply damaged entries');
      // An entry that fails again right after its repair must wait, like one that no peer could supply.
      const isRepaired = repaired !== error.index && (await entryRepair.repair(error.index));
      repaired = isRepaired ? error.index : undefined;
      // The repair may have truncated the log at this entry (entry-repair.ts).
      if (isRepaired && from > log.lastIndex) return [];
      if (isRepaired) continue;
      await waitForPeers(parts, error.index);
    }
  }
}
