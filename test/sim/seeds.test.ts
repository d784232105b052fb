// @module-tag slow
import { amount, firstSeed } from '../support/amount.ts';
import { testSeeds } from './seeds.ts';

/** Of `npm test`. They find two of three mutants (mutants/results.md). */
const TRIED = 12;
testSeeds(firstSeed(1, TRIED), amount(TRIED, 250));
