/**
 * The seeds of the gate. `npm run sim -- --suggest FILE` chooses them again
 * (docs/internals/simulation.md#the-gates-seeds).
 */

/** These find the mutants of mutants/gate.long.test.ts, so every choice keeps them. */
export const MUTANT_SEEDS: readonly number[] = [174, 4488, 4575];

export const GATE_SEEDS: readonly number[] = [
  12890, 7774, 23310, 31269, 5903, 174, 4488, 4575, 46299, 27039, 45693, 22648, 38474, 47396, 31428, 10799, 14355,
  42391, 14269, 45340, 16467, 31890, 34477, 26890, 28072, 8741, 49832, 46909, 1641, 36311, 16262, 49046, 21876, 28924,
  29396, 48271, 3792, 4484, 28140, 2766, 23650, 4014, 41508, 37449, 3805, 2472, 3934, 965, 2144, 36031, 49441, 7348,
  4615, 934, 16527, 4530, 9572, 19199, 3924, 567, 6457, 142, 19058, 1581, 3343, 4053, 4668, 4787,
];
