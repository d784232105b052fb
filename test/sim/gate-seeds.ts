/**
 * The seeds of the gate. `npm run sim -- --suggest N` prints the seeds that would add most to their coverage. Each list
 * runs in a process of its own, so they should take about equally long.
 */

/** These have every workload, fault and setting. */
export const KIND_SEEDS: readonly number[] = [
  59, 174, 4226, 2831, 2472, 567, 2816, 3290, 3780, 2218, 3805, 4014, 908, 1330, 3735, 181, 1291, 1641,
];

/** These add pairs of a workload and another kind. */
export const PAIR_SEEDS: readonly number[] = [
  1236, 1695, 1333, 4819, 3414, 4575, 1433, 2279, 4340, 4144, 4992, 541, 3973, 564,
];

export const GATE_SEEDS: readonly number[] = [...KIND_SEEDS, ...PAIR_SEEDS];
