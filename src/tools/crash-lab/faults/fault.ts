/** A fault that the lab injects into a running cluster and ends again, with evidence that it had an effect. */
import type { Lab } from '../lab.ts';

/** All faults of a group have the same requirements. Groups that cannot run on a machine are skipped. */
export const GROUPS = [
  'kill',
  'pause',
  'power cut',
  'partition',
  'packet filter',
  'namespace',
  'corruption',
  'old copy',
  'full disk',
  'flush error',
  'lying disk',
] as const;
export type FaultGroup = (typeof GROUPS)[number];

export interface Evidence {
  /** False if the fault had no effect, which makes the episode invalid. */
  readonly tookEffect: boolean;
  /** Description for the report. */
  readonly detail: string;
}

export interface Fault {
  readonly name: string;
  readonly group: FaultGroup;
  /** Requires disk images, which can lose power or fill up. */
  readonly needsImages: boolean;
  /** Runs only if the nodes pack their segments. */
  readonly needsPacking?: boolean;
  /** Number of events, for example three if all nodes are killed. */
  readonly events: number;
  /** Returns after the fault has ended. The lab restarts nodes that are still stopped. */
  run(lab: Lab): Promise<Evidence>;
}
