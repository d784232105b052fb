// @module-tag slow
import { amount, firstSeed } from '../support/amount.ts';
import { testSeeds } from './seeds.ts';

/** The number of seeds in the short suite. */
const TRIED = 12;
testSeeds(firstSeed(1, TRIED), amount(TRIED, 250));
