/** The sizes of the parts of an upload. An object's size is not known in advance, so they always allow for 1 TiB. */

/** Returns the size of a part, counting from 0. */
export type PartSizes = (index: number) => number;

/** S3's limit on the parts of an upload. */
export const PARTS_MAX = 10_000;
const SMALL_PART_BYTES = 16 * 2 ** 20;
const SMALL_PARTS = 5_000;
const PARTS_PER_SIZE = 1_000;
const EQUAL_PART_BYTES = 128 * 2 ** 20;

/** A part is held in memory, so parts grow as late as possible. */
export function partBytes(index: number): number {
  return SMALL_PART_BYTES * 2 ** Math.max(0, Math.floor((index - SMALL_PARTS) / PARTS_PER_SIZE) + 1);
}

/** R2 needs equal parts, and says so only when all of them have been uploaded. */
export function partSizesAt(hostname: string): PartSizes {
  return hostname.endsWith('.r2.cloudflarestorage.com') ? () => EQUAL_PART_BYTES : partBytes;
}
