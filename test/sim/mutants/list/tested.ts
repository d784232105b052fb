/**
 * Mistakes that no seed can show: they lie below what is simulated (docs/simulation.md), or another rule prevents the
 * harm. Each names the test that fails with it.
 */
import type { TestedMutant } from '../mutant.ts';

const LEASE = 'src/partition/lease.ts';
const REJOINING = 'src/partition/repair/rejoining.ts';
const SENDER = 'src/broker/delivery.ts';

export const TESTED_MUTANTS: readonly TestedMutant[] = [
  {
    // The simulated clock goes on during a pause, as on most machines, so the lease has run out before another leader
    // is elected. The rule matters where the clock stops with the process.
    id: 'lease-kept-in-pause',
    mistake: 'The lease survives a pause of the process.',
    test: 'test/partition/lease.test.ts',
    edits: [
      {
        file: LEASE,
        from: 'if (isStalled || membership !== this.#membership) this.drop();',
        to: 'if (membership !== this.#membership) this.drop();',
      },
    ],
  },
  {
    id: 'log-discarded-early',
    mistake: 'A log that cannot be repaired is discarded before the other replicas have committed without it.',
    test: 'test/partition/given-up.test.ts',
    edits: [
      {
        file: REJOINING,
        from: 'this.#discardReason = reason;',
        to: "this.#discardReason = reason; this.#parts.events.onLogDiscarded(new StorageError('CORRUPT', reason));",
      },
    ],
  },
  {
    id: 'lot-without-sequence',
    mistake: 'A lot that is sent again looks like a new one to the topic of the dead letters.',
    test: 'test/features/queues/dead-letters/exactly-once.test.ts',
    edits: [
      {
        file: SENDER,
        from: 'const producer = { id: source.producerId(), ...id };',
        to: 'const producer = { id: source.producerId(), epoch: this.#context.env.clock.nowMs() % 2 ** 31, sequence: 0 };',
      },
    ],
  },
];
