/** Whether the nodes of a run use the journal, and with which settings. */
import type { JournalOptions } from '../../storage/index.ts';
import { FILE_BYTES_MAX } from '../../storage/journal/journal-file.ts';
import type { Prng } from '../raft/support/prng.ts';
import { fromRange } from './workloads/ranges.ts';

/** `journal-changes` gives a node new settings at each start, which may turn its journal off. */
export const JOURNAL_KINDS = ['journal', 'journal-changes'] as const;

const CHECKPOINT_MS_MAX = 30_000;

type JournalSettings = Pick<JournalOptions, 'isEnabled' | 'fileBytes' | 'checkpointMs'>;

export interface JournalPlan {
  readonly kinds: readonly string[];
  /** Returns the settings for one start of a node. */
  next(): JournalSettings;
}

export function planJournal(random: Prng, without: readonly string[]): JournalPlan {
  if (!random.chance(0.85) || without.includes('journal')) return { kinds: [], next: () => ({ isEnabled: false }) };
  const fixed = drawSettings(random);
  if (!random.chance(0.35) || without.includes('journal-changes')) return { kinds: ['journal'], next: () => fixed };
  return { kinds: JOURNAL_KINDS, next: () => ({ ...drawSettings(random), isEnabled: random.chance(0.7) }) };
}

/** Most files fill within a run, but hold enough blocks for a replay. */
function drawSettings(random: Prng): JournalSettings {
  return {
    fileBytes: random.chance(0.25) ? fromRange(random, 1, FILE_BYTES_MAX) : 1024 << random.below(8),
    checkpointMs: random.chance(0.25) ? fromRange(random, 1, CHECKPOINT_MS_MAX) : 200 << random.below(7),
  };
}
