/** The seed of `npm test`. seeds.test.ts runs more. */
import { testSeed } from './seeds.ts';

testSeed(1);
