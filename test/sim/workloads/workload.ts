/** A workload is the clients and the oracle of one feature. A seed switches it on beside everything else. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { PlatformChange, SimClient } from '../clients/client-world.ts';
import type { LoggedRecords } from '../invariants/logged-records.ts';
import type { Invariant, View } from '../invariants/view.ts';

export interface Workload {
  /** The kind for `--with` and `--without`. It also selects the random stream of the workload. */
  readonly name: string;
  /** The share of seeds that have this workload. */
  readonly chance: number;
  /** Kinds of faults that its promises do not cover. A seed with this workload leaves them out. */
  readonly excludes?: readonly string[];
  /** Time limit for run() after `world.isOver` is set, if the usual 40 simulated seconds are too few. */
  readonly settleMs?: number;
  /** What the workload needs of the cluster and of the run. */
  shape?(random: Prng): Shape;
  /** Node options that the workload needs. */
  options?(random: Prng): Partial<BrokerOptions>;
  /** Called once per run, before the nodes start. */
  create(context: WorkloadContext): WorkloadRun;
}

export interface Shape {
  readonly nodesMin?: number;
  /** The nodes are assigned to so many zones in turn. 0: they have none. */
  readonly zones?: number;
  readonly chaosMsMin?: number;
  /** The probability of one of the faults that last for the whole run. */
  readonly lastingFaultChance?: number;
}

export interface WorkloadContext {
  readonly random: Prng;
  /** A further random stream of this seed, whose draws change no others. */
  stream(name: string): Prng;
  readonly logged: LoggedRecords;
  /** The options of the nodes. */
  readonly options: Partial<BrokerOptions>;
  /** The kinds of faults, operations and clients of this run. */
  readonly kinds: readonly string[];
  /** Not available while create() runs. */
  view(): View;
  /** Whether no replica of this group has unrepaired damage. */
  isIntact(group: number): boolean;
  /** Whether a node has a log of this group. The view also lists one that was lost while its node was down. */
  hasLog(node: string, group: number): boolean;
  /** Starts another client process, which the workload has to close or end. */
  newClient(name: string, change?: PlatformChange): SimClient;
  /** Ends the run with this error. For callbacks whose errors the client library would catch. */
  fail(error: unknown): void;
}

export interface WorkloadRun {
  readonly invariants?: readonly Invariant[];
  /** Runs to its end before the faults begin. */
  prepare?(client: SimClient): Promise<void>;
  /** Starts with the faults. Must resolve within `settleMs` after `world.isOver` is set. */
  run(client: SimClient): Promise<void>;
  /** The final check, after all replicas have converged. @throws Violation */
  check?(): void;
  /** Runs after all checks, when every node is healthy and no other client is left. It has ten simulated minutes. */
  conclude?(client: SimClient): Promise<void>;
}
