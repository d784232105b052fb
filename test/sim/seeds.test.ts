// @module-tag slow
import { amount, firstSeed } from '../support/amount.ts';
import { testSeed, testSeeds } from './seeds.ts';

/** The number of seeds in the short suite. */
const TRIED = 12;
testSeeds(firstSeed(1, TRIED), amount(TRIED, 250));

// These have the workloads `dropped-topics` and `malformed-json`, which the first seeds lack.
testSeed(140);
testSeed(312);
