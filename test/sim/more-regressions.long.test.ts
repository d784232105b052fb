/** The seeds that regressions.long.test.ts leaves out. */
import { regressionSeeds } from './regression-seeds.ts';
import { testRegressions } from './seeds.ts';

testRegressions(regressionSeeds('long').filter((_, at) => at % 2 === 1));
