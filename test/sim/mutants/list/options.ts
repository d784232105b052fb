/** Mistakes in the options of jobs, and in carrying the jobs that wait. Each oracle of `job-options` finds one. */
import type { Mutant } from '../mutant.ts';

const LEADER = 'src/features/queues/leader';
const MACHINE = 'src/features/queues/machine';

export const OPTION_MUTANTS: readonly Mutant[] = [
  {
    id: 'duplicate-admitted',
    mistake: 'A job of an outbox is admitted although its name is taken.',
    edits: [{ file: `${MACHINE}/admitted.ts`, from: " || (claim === 'unique' && isInUse)", to: '' }],
  },
  {
    id: 'name-never-free',
    mistake: 'A name stays taken after its job has ended.',
    edits: [
      { file: `${MACHINE}/job-stages.ts`, from: "(stage === 'kept' && nowMs < untilMs)", to: "stage !== 'taken'" },
    ],
  },
  {
    id: 'redrive-without-name',
    mistake: 'A redriven job does not take its free name back.',
    edits: [{ file: `${MACHINE}/job-stages.ts`, from: "isFree ? 'taken' : 'unfinished'", to: "'unfinished'" }],
  },
  {
    id: 'later-queue-runs-duplicates',
    mistake: 'A queue that is created later runs the duplicates and the replaced jobs.',
    edits: [
      {
        file: `${MACHINE}/admitted.ts`,
        from: 'this.#schedule(queue, jobs, nowMs);\n    if (before',
        to: 'this.#schedule(queue, jobs.filter(({ offset }) => !state.skipped.has(offset)), nowMs);\n    if (before',
      },
    ],
  },
  {
    id: 'names-unlimited',
    mistake: 'A full table of names accepts further ones.',
    edits: [{ file: `${LEADER}/options/name-check.ts`, from: 'added.size >= room', to: 'false' }],
    alone: ['job-options'],
  },
  {
    id: 'size-limit-carries-nothing',
    mistake: 'A size limit removes waiting jobs, although their copies fit.',
    edits: [{ file: `${LEADER}/carrying/carrier.ts`, from: 'return room >= 0;', to: 'return false;' }],
    alone: ['job-options'],
  },
  {
    id: 'replaced-job-kept',
    mistake: 'Admission leaves a replaced job in its queues.',
    edits: [{ file: `${MACHINE}/admitted.ts`, from: 'this.#withdraw(queue, replaced, nowMs);', to: '' }],
  },
  {
    id: 'priority-ends-delay',
    mistake: 'A job with a priority loses its delay.',
    edits: [
      {
        file: `${LEADER}/options/scanned-jobs.ts`,
        from: 'dueMs > appendTimeMs ?',
        to: 'dueMs > appendTimeMs && !priority ?',
      },
    ],
  },
  {
    id: 'priorities-reversed',
    mistake: 'Among the jobs with a priority, the lowest starts first.',
    edits: [
      { file: `${LEADER}/dispatch/priority-tiers.ts`, from: 'b.priority - a.priority', to: 'a.priority - b.priority' },
    ],
  },
  {
    id: 'job-policy-ignored',
    mistake: 'A job gets the deliveries and the backoff of its queue instead of its own.',
    edits: [
      {
        file: `${LEADER}/workers/retry-policy.ts`,
        from: 'if (options === undefined) return settings;',
        to: 'return settings;',
      },
    ],
  },
  {
    id: 'crashes-unlimited',
    mistake: 'Expired leases count toward neither `maxDeliveries` nor `maxCrashes`.',
    edits: [{ file: `${MACHINE}/standing.ts`, from: 'crashes: crashes + 1', to: 'crashes' }],
  },
  {
    id: 'deferred-job-ignores-key',
    mistake: 'In an ordered queue, a delayed or prioritized job starts while its key is busy.',
    edits: [
      {
        file: `${LEADER}/keys/keyed-candidates.ts`,
        from: 'if (this.#blockerOfNew(key, offset, this.#parts.queue()!) !== undefined) return false;',
        to: '',
      },
    ],
  },
  {
    id: 'carried-job-trimmed',
    mistake: 'A trim removes the postponed jobs below it, although they are carried.',
    edits: [
      {
        file: `${MACHINE}/queues.ts`,
        from: 'queue.trimmed(logStart, this.#carriedIfAny)',
        to: 'queue.trimmed(logStart)',
      },
    ],
  },
  {
    id: 'job-name-missing',
    mistake: 'A handler gets no name unless it is the key of the record.',
    edits: [
      {
        file: 'src/client/queue/client-job.ts',
        from: 'optionsIn(record, this.topic, this.#origin.host.platform.crc32c) ?? ',
        to: '',
      },
    ],
  },
  {
    id: 'reminder-blocks-key',
    mistake: 'For a new leader, a job that has never been due holds its key.',
    edits: [{ file: `${LEADER}/keys/inherited-jobs.ts`, from: 'if (grant !== queue?.id) this', to: 'this' }],
  },
  {
    id: 'redriven-job-claims-nothing',
    mistake: 'A redriven job starts while its key is running in an added partition.',
    edits: [
      {
        file: `${LEADER}/keys/redriven-jobs.ts`,
        from: 'this.#parts.claims?.coversRedriven(offset) !== true',
        to: 'true',
      },
    ],
  },
  {
    id: 'parcel-never-repacked',
    mistake: 'A parcel with one waiting job keeps all later segments.',
    edits: [
      {
        file: `${LEADER}/carrying/carrier.ts`,
        from: 'const parcels = this.#parcelsBelow(end);',
        to: 'const parcels = isReadOnly(topic) ? this.#parcelsBelow(end) : [];',
      },
    ],
  },
  {
    id: 'parked-job-forgotten',
    mistake: 'A new leader does not know the jobs that were carried from behind a sleeping job.',
    edits: [
      { file: `${LEADER}/keys/inherited-jobs.ts`, from: 'this.#parts.onParked({ offset, keyHash })', to: 'continue' },
    ],
    alone: ['job-options'],
  },
  {
    id: 'parcels-not-imported',
    mistake: 'A restore or a promotion leaves out the records of carried jobs.',
    edits: [{ file: 'src/tools/state/parcels.ts', from: "if (value.batches !== '') await", to: 'if (false) await' }],
    regions: ['job-options'],
  },
];
