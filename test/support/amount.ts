/**
 * How much a random test tries. Usually it tries little. With TEST_SCALE, which `npm run test:long` sets to 1, it tries
 * that multiple of the long suite. TEST_SEED sets the first seed.
 */
const { TEST_SCALE, TEST_SEED } = process.env;

export const IS_LONG: boolean = TEST_SCALE !== undefined;
/** The long suite is not scaled down. */
export const IS_WHOLE: boolean = Number(TEST_SCALE) >= 1;

/** The number of seeds, rounds or states to try. */
export function amount(short: number, long: number): number {
  return IS_LONG ? Math.ceil(long * Number(TEST_SCALE)) : short;
}

/** Tests that stop at every disk call, or damage every byte, try one in this many. */
export const STRIDE: number = IS_LONG ? Math.max(1, Math.round(1 / Number(TEST_SCALE))) : 7;

/** @param tried How many seeds the usual run tries. The long suite continues after them. */
export function firstSeed(standard = 1, tried = 0): number {
  return Number(TEST_SEED ?? standard + (IS_LONG ? tried : 0));
}
