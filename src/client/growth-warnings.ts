/** The warnings about added partitions, for the console and the command line. */
export { warningAfterGrowth, warningsBeforeGrowth } from '../protocol/growth-warnings.ts';
