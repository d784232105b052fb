/** The seed of `npm test`. The gate also runs those of gate-seeds.ts. */
import { testSeed } from './seeds.ts';

testSeed(1);
