/** The random numbers of the crash lab: the same seed gives the same run. */
export { Prng } from '../../../src/tools/crash-lab/prng.ts';
