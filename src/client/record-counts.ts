/** Counts records without the lost offsets, for the console and the BullMQ layer, which may import only the client. */
export { recordsIn } from '../protocol/index.ts';
export { type LostRange, lostRangesOf, offsetBefore, offsetsBetween } from '../protocol/lost-offsets.ts';
