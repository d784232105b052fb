/** Mistakes towards clients: appends that are forwarded twice, failures with a wrong outcome. */
import type { Mutant } from '../mutant.ts';

const PRODUCE = 'src/broker/appends/produce.ts';

export const BROKER_MUTANTS: readonly Mutant[] = [
  {
    id: 'merged-posts-share-offset',
    mistake: 'The offsets of merged POSTs count requests instead of records.',
    edits: [
      { file: 'src/broker/appends/merged-appends.ts', from: 'offset += header.recordCount;', to: 'offset += 1;' },
    ],
    alone: ['merged-posts'],
  },
  {
    id: 'forwarded-again-without-producer',
    mistake: 'An append without a producer id is forwarded again although the first attempt may have worked.',
    edits: [
      {
        file: PRODUCE,
        from: "const isSafe = error.outcome === 'none' || attempt.producer !== undefined;",
        to: 'const isSafe = true;',
      },
    ],
    alone: [],
  },
  {
    id: 'merged-calls-share-an-ack',
    mistake: 'Each call of a merged batch gets the acknowledgment of the first one.',
    edits: [{ file: 'src/client/producer/slot-pool.ts', from: 'first += wanted.recordCount;', to: '' }],
  },
  {
    id: 'auto-resume-resends',
    mistake: 'A producer with autoResume sends a batch whose outcome is unknown again, in its next epoch.',
    edits: [
      {
        file: 'src/client/producer/topic-producer.ts',
        from: 'open.rejectAll(error);',
        to: `if (!this.#settings.autoResume || error.outcome === 'none' || this.#phase === 'closed') open.rejectAll(error);
          else queueMicrotask(() => { sender.resume(); this.#submit([partition!], sent); });`,
      },
    ],
  },
  {
    id: 'timeout-reported-as-refused',
    mistake: 'An append that timed out is reported as surely not done.',
    edits: [
      {
        file: PRODUCE,
        from: 'if (!attempt.isSent) return',
        to: 'if (attempt.deadlineMs > 0) return',
      },
    ],
    alone: ['in-process', 'leader-cut-off'],
  },
];
