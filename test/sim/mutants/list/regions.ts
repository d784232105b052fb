/** Mistakes in backups, mirrors and promotions (P26). Version 0.3.0 had each of them. */
import type { Mutant } from '../mutant.ts';

const ADOPTION = 'bin/mirror/adoption.ts';

export const REGION_MUTANTS: readonly Mutant[] = [
  {
    id: 'failback-ignores-fork',
    mistake: 'A failback takes the offsets that both clusters have for the same records.',
    edits: [{ file: ADOPTION, from: 'common: Math.min(fork, end)', to: 'common: end' }],
    regions: ['promote', 'groups'],
  },
  {
    id: 'failback-cancels-delayed',
    mistake: 'A failback cancels delayed records that the source never received, without a flag.',
    edits: [{ file: ADOPTION, from: 'const unreceived = await this.#unreceived(name);', to: 'const unreceived = [];' }],
    regions: ['promote', 'delayed'],
  },
  {
    id: 'settings-not-compared',
    mistake: 'A mirror adopts an empty topic whose partitions differ from those of its source.',
    edits: [{ file: ADOPTION, from: 'const mismatch = mismatchOf(', to: 'const mismatch = void mismatchOf(' }],
    regions: ['promote', 'other-setup'],
  },
  {
    id: 'lag-of-last-report',
    mistake: 'The status shows the lag at the time of the last report as the present one.',
    edits: [{ file: 'bin/mirror/status.ts', from: 'nowMs - syncedAtMs', to: 'report.atMs - syncedAtMs' }],
    regions: ['promote'],
  },
  {
    id: 'tombstone-missed',
    mistake: 'A mirror crosses a gap in a compacted topic without comparing the keys.',
    edits: [{ file: 'bin/mirror/partition-copy.ts', from: 'await lacksTombstone(this.#parts)', to: 'false' }],
    regions: ['compaction', 'mirror-outage'],
  },
  {
    id: 'job-ids-from-topic-id',
    mistake: 'Job ids come from the local topic id, so they change with the cluster.',
    edits: [
      {
        file: 'src/features/queues/job-ids.ts',
        from: 'timelines && timelinesIn(timelines, partition)',
        to: 'undefined',
      },
    ],
    regions: ['steps'],
  },
  {
    id: 'trimmed-job-not-imported',
    mistake: 'An import leaves out the jobs that live on only in their dead letters.',
    edits: [
      {
        file: 'src/features/queues/leader/job-export.ts',
        from: '(offset >= earliest || copy !== undefined)',
        to: 'offset >= earliest',
      },
    ],
    regions: ['queues'],
  },
  {
    id: 'old-schedule-wins',
    mistake: 'A promotion keeps the state of a schedule that a drill or an earlier life of the cluster has left.',
    edits: [{ file: 'bin/state/schedules.ts', from: 'lastRunOf(stored.bytes) > lastRunOf(bytes)', to: 'true' }],
    regions: ['schedules', 'drill'],
  },
];
