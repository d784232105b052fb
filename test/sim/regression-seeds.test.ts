// @module-tag slow
import { regressionSeeds } from './regression-seeds.ts';
import { testRegressions } from './seeds.ts';

testRegressions(regressionSeeds('gate'));
