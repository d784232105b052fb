/** Mistakes in backups, mirrors and promotions (P26). */
import type { Mutant } from '../mutant.ts';

const ADOPTION = 'src/tools/mirror/adoption.ts';
const QUEUE = 'src/partition/replication/append-queue.ts';
const REPOSITORY = 'src/tools/backup/repository';
const SWITCH = 'src/tools/mirror/switch.ts';

export const REGION_MUTANTS: readonly Mutant[] = [
  {
    id: 'tokens-start-over',
    mistake: 'A promotion or restore leaves the floor of fencing tokens where it is.',
    edits: [
      { file: 'src/broker/copies/promotion.ts', from: 'await raiseTokenFloor(parts).catch(failAsUnknown);', to: '' },
    ],
    regions: [],
    alone: ['locks'],
  },
  {
    id: 'reinstatement-keeps-tokens',
    mistake: 'A forced reinstatement leaves the floor of fencing tokens where it is.',
    edits: [
      { file: 'src/tools/mirror/reinstatement.ts', from: 'await raiseSourceTokens(source, handedOver[0]!);', to: ';' },
    ],
    regions: ['undo-move'],
    alone: [],
  },
  {
    id: 'copy-takes-own-time',
    mistake: 'The leader of a copy gives each batch the present time instead of that of its source.',
    edits: [
      { file: QUEUE, from: 'append.appendTimes?.at(-1 - following)', to: 'undefined' },
      { file: QUEUE, from: '!this.#admitsTimes(append, parts.length, appendTimeMs)', to: 'false' },
    ],
    regions: [],
    alone: ['groups'],
  },
  {
    id: 'bundle-acked-early',
    mistake: 'A bundle of copied batches is acknowledged when its first batch is committed.',
    edits: [{ file: QUEUE, from: 'index === last ? waiterFor', to: 'index === first ? waiterFor' }],
    regions: ['torn-bundles'],
  },
  {
    id: 'torn-bundle-is-duplicate',
    mistake: 'A resent bundle counts as a duplicate although the log has only its first batches.',
    edits: [
      { file: QUEUE, from: 'if (verdict.knownCount < count)', to: 'if (verdict.knownCount < count && !append.isCopy)' },
    ],
    regions: ['torn-bundles'],
  },
  {
    id: 'failback-ignores-fork',
    mistake: 'A failback takes the offsets that both clusters have for the same records.',
    edits: [{ file: ADOPTION, from: 'common: Math.min(fork, end)', to: 'common: end' }],
    regions: ['promote', 'groups'],
  },
  {
    id: 'failback-cancels-delayed',
    mistake: 'A failback cancels delayed records that the source never received, without a flag.',
    edits: [
      {
        file: ADOPTION,
        from: 'const unreceived = await this.#unreceived(name, delayed);',
        to: 'const unreceived = [];',
      },
    ],
    regions: ['promote', 'delayed'],
  },
  {
    id: 'position-before-output',
    mistake: 'A mirror stores the positions of a group before the copies of its targets have the output.',
    edits: [
      { file: 'src/tools/mirror/round.ts', from: 'if (hasTargets(item)) committing', to: 'if (false) committing' },
    ],
    regions: ['promote', 'slow-link'],
    alone: ['transfers'],
  },
  {
    id: 'switch-compares-tails',
    mistake: 'A switch leaves its source writable, and compares only the tails.',
    edits: [
      { file: SWITCH, from: 'await this.#demote(open);', to: '' },
      { file: SWITCH, from: 'await this.#changingDelays(current)', to: 'undefined' },
    ],
    regions: ['switch', 'delayed', 'forgotten'],
  },
  {
    id: 'switch-ignores-prepared',
    mistake: 'A switch does not wait for the verdicts of prepared records.',
    edits: [{ file: SWITCH, from: 'await this.#waitWhile(() => this.#missingVerdict(open));', to: '' }],
    regions: ['switch', 'forgotten'],
    alone: ['delayed'],
  },
  {
    id: 'failback-keeps-due',
    mistake: 'A failback cannot cancel delayed records that are due, and ignores that.',
    edits: [
      { file: ADOPTION, from: 'await discardDelayed(', to: 'if (false) await discardDelayed(' },
      { file: 'src/features/later/leader.ts', from: 'if (this.#isDemoted(target)) await', to: 'if (false) await' },
    ],
    regions: ['switch', 'steady'],
    alone: ['delayed'],
  },
  {
    id: 'failback-drops-prepared',
    mistake: 'A failback deletes a topic that has prepared records, without a flag.',
    edits: [{ file: ADOPTION, from: 'const prepared = isReplaced ?', to: 'const prepared = false ?' }],
    regions: ['promote'],
    alone: ['delayed'],
  },
  {
    id: 'mirror-demotes-unasked',
    mistake: 'A mirror demotes a topic that has data of its own, without a flag.',
    edits: [{ file: ADOPTION, from: '|| assessment.isForkNamed', to: '|| true' }],
    regions: ['promote'],
    alone: ['delayed'],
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
    edits: [{ file: 'src/tools/mirror/status.ts', from: 'nowMs - syncedAtMs', to: 'report.atMs - syncedAtMs' }],
    regions: ['promote'],
  },
  {
    id: 'tombstone-missed',
    mistake: 'A mirror crosses a gap in a compacted topic without comparing the keys.',
    edits: [{ file: 'src/tools/mirror/partition-copy.ts', from: 'await lacksTombstone(this.#parts)', to: 'false' }],
    regions: ['compaction', 'mirror-outage'],
  },
  {
    id: 'empty-value-expires',
    mistake: 'Compaction removes an empty value as a tombstone, although the topic keeps empty values.',
    edits: [{ file: 'src/partition/compactor.ts', from: 'policy.keepsEmpty', to: 'false' }],
    regions: ['changed-compaction'],
    alone: ['changed-compaction'],
  },
  {
    id: 'restore-forgets-empty-values',
    mistake: 'A restore creates a compacted topic without its options.',
    edits: [{ file: 'src/tools/copy/topic-settings.ts', from: ', ...topic.compactionOptions', to: '' }],
    regions: ['restore', 'changed-compaction'],
    alone: ['changed-compaction'],
  },
  {
    id: 'compaction-change-not-copied',
    mistake: 'A mirror does not follow a change of compaction.',
    edits: [
      {
        file: 'src/tools/mirror/topics.ts',
        from: 'if (source.compaction === undefined) return true;',
        to: 'return true;',
      },
    ],
    regions: ['promote', 'changed-compaction'],
    alone: ['changed-compaction'],
  },
  {
    id: 'steps-deleted-early',
    mistake: 'A mirror copies the deletion of steps before the completion of their job.',
    edits: [{ file: 'src/tools/mirror/topic-copy.ts', from: 'followed.releasedDeletions = 0', to: 'void 0' }],
    regions: ['promote', 'steps'],
  },
  {
    id: 'retention-not-held',
    mistake: 'Retention removes completed jobs before a backup has saved them.',
    edits: [{ file: 'src/tools/backup/plan.ts', from: 'await hold.acquire(before.map(settingsOf));', to: '' }],
    regions: ['restore', 'settled', 'slow-link'],
  },
  {
    id: 'chain-skips-trimmed-block',
    mistake: 'The restore of a chain leaves out a block whose first records were trimmed.',
    edits: [
      {
        file: `${REPOSITORY}/chain.ts`,
        from: '({ nextOffset }) => nextOffset > earliest',
        to: '({ firstOffset }) => firstOffset >= earliest',
      },
    ],
    regions: ['restore', 'repository', 'groups'],
  },
  {
    id: 'drilled-topic-hidden',
    mistake: 'The status omits a topic that a drill has left promoted.',
    edits: [
      {
        file: 'src/tools/mirror/topic-copy.ts',
        from: 'this.#isRefused = true',
        to: "this.#isRefused = !error.message.includes('promoted')",
      },
    ],
    regions: ['promote', 'drill'],
  },
  {
    id: 'job-ids-from-topic-id',
    mistake: 'Job ids come from the local topic id, so they change with the cluster.',
    edits: [
      {
        file: 'src/features/queues/jobs/job-ids.ts',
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
        file: 'src/features/queues/leader/export/job-export.ts',
        from: 'offset >= earliest || copy !== undefined ||',
        to: 'offset >= earliest ||',
      },
    ],
    regions: ['queues'],
  },
  {
    id: 'old-schedule-wins',
    mistake: 'A promotion keeps the state of a schedule that a drill or an earlier life of the cluster has left.',
    edits: [{ file: 'src/tools/state/schedules.ts', from: 'lastRunOf(stored.bytes) > lastRunOf(bytes)', to: 'true' }],
    regions: ['schedules', 'drill'],
  },
];
