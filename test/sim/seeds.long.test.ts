import { amount, firstSeed } from '../support/amount.ts';
import { testRange, testSeed } from './seeds.ts';

testRange(firstSeed(), 12 + amount(0, 250));

// These have the workloads `dropped-topics` and `malformed-json`, which the first seeds lack.
testSeed(140);
testSeed(312);
