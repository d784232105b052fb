import { firstSeed } from '../support/amount.ts';
import { FIRST_RANGE_SEEDS, testRange } from './seeds.ts';

testRange(firstSeed(), FIRST_RANGE_SEEDS);
