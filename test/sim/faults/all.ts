import { CRASH_IN_DELETION } from './deletion-faults.ts';
import { DISK_FAULTS } from './disk-faults.ts';
import { END_FAULTS, KILL_AT_SEAL, TORN_FOLLOWER } from './end-faults.ts';
import type { Fault } from './fault.ts';
import { FILE_FAULTS } from './file-faults.ts';
import { FORGED_ENTRIES } from './forged-entries.ts';
import { JOURNAL_FAULTS } from './journal-faults.ts';
import { CRASH_AFTER_CUT, LEADER_FAULTS, WRITING_LEADER_FAULTS } from './leader-faults.ts';
import { NETWORK_FAULTS } from './network-faults.ts';
import { PROCESS_FAULTS, TOLERATED_DRIFT } from './process-faults.ts';
import { MOVING_DAMAGE } from './repairs.ts';
import { REPLICA_FAULTS } from './replica-faults.ts';

/**
 * All kinds of faults, in the order in which they were added. A seed switches some of them on. Each generation uses a
 * random stream of its own, so a new one does not change the runs without it.
 */
export const FAULT_GENERATIONS: readonly (readonly Fault[])[] = [
  [...PROCESS_FAULTS, ...NETWORK_FAULTS, ...DISK_FAULTS],
  REPLICA_FAULTS,
  LEADER_FAULTS,
  FORGED_ENTRIES,
  WRITING_LEADER_FAULTS,
  END_FAULTS,
];

/** Faults whose random streams depend only on their names, with the share of the seeds that have each. */
export const NAMED_FAULTS: ReadonlyMap<Fault, number> = new Map([
  [MOVING_DAMAGE, 0.5],
  [TORN_FOLLOWER, 0.08],
  [KILL_AT_SEAL, 0.08],
  [CRASH_AFTER_CUT, 0.15],
  [CRASH_IN_DELETION, 0.2],
  [TOLERATED_DRIFT, 0.25],
  ...FILE_FAULTS.map((fault) => [fault, 0.15] as const),
  ...JOURNAL_FAULTS.map((fault) => [fault, fault.name === 'offline-repair' ? 0.1 : 0.3] as const),
]);

export const FAULTS: readonly Fault[] = [...FAULT_GENERATIONS.flat(), ...NAMED_FAULTS.keys()];
