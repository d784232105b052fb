import { amount, firstSeed } from '../support/amount.ts';
import { testRange } from './seeds.ts';

testRange(firstSeed(1_001), amount(0, 200));
