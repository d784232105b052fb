/** Counts records without the lost offsets, for the console and the BullMQ layer, which may import only the client. */
export { type LostRange, lostRangesOf, offsetBefore, offsetsBetween, recordsIn } from '../../protocol/lost-offsets.ts';
