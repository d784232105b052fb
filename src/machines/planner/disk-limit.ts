/** How much of a disk the planner may fill with replicas. */

export interface PlanDisk {
  /** The disk space that the node's replicas may take, including what they take now. */
  readonly capacityBytes: number;
  /** The disk space that other files take. Default: 0. */
  readonly otherBytes?: number;
}

/**
 * Other files never reduce a limit below this fraction of itself. So little data does not fill a disk, and a small
 * cluster can be balanced even on a crowded one, such as that of a laptop.
 */
const NEGLIGIBLE = 0.01;

/** Returns the size of the replicas that, together with the other files, fill that fraction of the disk. */
export function diskLimit({ capacityBytes, otherBytes = 0 }: PlanDisk, share: number): number {
  const alone = share * capacityBytes;
  return Math.max(alone - (1 - share) * otherBytes, NEGLIGIBLE * alone);
}
