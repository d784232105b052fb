/** The seed of `npm test`, which is a cheap one. The gate also runs those of gate-seeds.ts. */
import { testSeed } from './seeds.ts';

testSeed(28072);
