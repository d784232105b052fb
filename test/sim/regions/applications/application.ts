/** An application uses one feature in whichever region is active, and has the oracle for it. */
import type { Prng } from '../../../raft/support/prng.ts';
import type { PlatformChange, SimClient } from '../../clients/client-world.ts';
import { Members, type MembersParts } from '../../groups/members.ts';
import type { Committed } from '../committed-records.ts';
import type { Lineage, TopicRules } from '../lineage.ts';
import type { Stranded } from '../stranded.ts';
import type { World } from '../world.ts';
import type { JobLedger } from './job-ledger.ts';

export interface ApplicationContext {
  readonly world: World;
  readonly lineage: Lineage;
  readonly jobs: JobLedger;
  readonly random: Prng;
}

export type NewClient = (name: string, change?: PlatformChange) => SimClient;

/** A move to the other region. The journal is rewound, and the lineage continues in that region. */
export interface Fork {
  /** How often the promotion was started. */
  readonly attempts: number;
  /** A switch demotes the source before the last round, so nothing may be repeated. */
  readonly isSwitch?: boolean;
  readonly isRestore?: boolean;
  /** The warnings of the backup and restore, or of the promotion. */
  readonly warnings: readonly string[];
  readonly recoveryMs: number;
  readonly stranded: Stranded;
  /** The records that did not reach the new region. */
  lost(topic: string): readonly Committed[];
}

export interface Application {
  readonly topics: readonly TopicRules[];
  /** Creates its topics and queues. It is repeated if it fails. */
  setUp(it: SimClient): Promise<void>;
  /** Whether it has created the state that every recovery point must include. */
  isReady?(): boolean;
  /** Produces until `isHealed` and consumes until `isOver`, unless its processes are lost with their region. */
  work(it: SimClient, newClient: NewClient): Promise<void>;
  /** Runs in the source from the start of a switch until its process is killed, shortly after the end. */
  duringSwitch?(it: SimClient): Promise<void>;
  moved?(fork: Fork): void;
  /** Checks the state in the new region before any process starts there. It is repeated if it fails. */
  check?(it: SimClient): Promise<void>;
  /** The work that keeps the run from ending. */
  remaining?(): string | undefined;
  /** The last check. */
  checkAtEnd?(): void;
}

/** Runs workers or consumers, which die and stall until `isHealed`, and shuts them down at `isOver`. */
export async function runMembers(parts: MembersParts): Promise<void> {
  const { it } = parts;
  const members = new Members(parts);
  members.startAll();
  await members.disturbUntilHealed();
  for (; !it.world.isOver; await it.sleep(100)) members.startAll();
  await members.drain();
}

/** Calls `act` again and again, after random pauses, until `isHealed`. */
export async function repeat(it: SimClient, pauseMs: number, act: () => Promise<unknown>): Promise<void> {
  for (; !it.world.isHealed; await it.sleep(it.random.below(pauseMs))) {
    it.countOperation();
    await act();
  }
}
