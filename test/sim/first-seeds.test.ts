/** The seeds of `npm test`. seeds.test.ts runs more. */
import { testSeeds } from './seeds.ts';

testSeeds(1, 3);
