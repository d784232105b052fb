/** Half of the seeds. more-regressions.long.test.ts runs the others on another processor. */
import { regressionSeeds } from './regression-seeds.ts';
import { testRegressions } from './seeds.ts';

testRegressions(regressionSeeds('long').filter((_, at) => at % 2 === 0));
