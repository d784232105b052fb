/** Mistakes in trimming steps and schedules, and in relocating their streams. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const RELOCATION = 'src/features/streams/relocation.ts';
const JOB_STREAMS = 'src/features/queues/retention/job-streams.ts';
const TEST = 'test/features/queues/steps-retention.test.ts';

export const RECLAIMING_MUTANTS: readonly Mutant[] = [
  {
    id: 'limits-remove-steps',
    mistake: 'A limit on age or count removes the steps of unfinished jobs.',
    edits: [
      { file: 'src/api/assemble.ts', from: 'await streams.reclaimer.firstNeeded(partition, before)', to: 'before' },
    ],
  },
];

export const TESTED_RECLAIMING_MUTANTS: readonly TestedMutant[] = [
  {
    id: 'running-job-relocated',
    mistake: 'The steps of a running job are relocated, which costs it an attempt.',
    test: TEST,
    edits: [{ file: JOB_STREAMS, from: "state === 'running' ? 'in-use' : 'needed'", to: "'needed'" }],
  },
  {
    id: 'relocation-without-version',
    mistake: 'A relocation puts its copies behind a record that was appended meanwhile, or revives a deleted stream.',
    edits: [{ file: RELOCATION, from: 'undefined, { ifVersion })', to: 'undefined, {})' }],
    test: TEST,
  },
  {
    id: 'relocation-keeps-last-step',
    mistake: 'A relocation copies only the last step of a job.',
    edits: [{ file: RELOCATION, from: 'it.keepsLastOnly && copy', to: 'copy' }],
    test: 'test/features/queues/steps-retention.test.ts',
  },
];
