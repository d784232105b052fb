/** The seeds after those of seeds.long.test.ts, on another processor. */
import { amount, firstSeed } from '../support/amount.ts';
import { FIRST_RANGE_SEEDS, testRange } from './seeds.ts';

testRange(firstSeed() + FIRST_RANGE_SEEDS, amount(0, 200));
