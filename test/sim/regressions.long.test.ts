import { regressionSeeds } from './regression-seeds.ts';
import { testRegressions } from './seeds.ts';

testRegressions(regressionSeeds('long'));
