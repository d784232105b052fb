import type { Workload } from './workload.ts';

/** All workloads. Each has a random stream of its own, so a new one does not change the runs without it. */
export const WORKLOADS: readonly Workload[] = [];
