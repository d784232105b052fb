/** Where the records of an acknowledged batch lie, and which of them are new. */

/** Describes a partly duplicate batch: its first `knownCount` records were already in the log, the others are new. */
export interface PartlyKnown {
  readonly knownCount: number;
  /** The offset of the first new record. The others follow it. */
  readonly newOffset: number;
}

export interface AckedBatch {
  /** The offset of the first record; undefined if it is not remembered, or the records are not consecutive. */
  readonly baseOffset: number | undefined;
  readonly recordCount: number;
  readonly partly?: PartlyKnown | undefined;
}

/** Offset of the record at this index of the batch; undefined when it is not known. */
export function offsetAt({ baseOffset, partly }: AckedBatch, at: number): number | undefined {
  if (partly !== undefined && at >= partly.knownCount) return partly.newOffset + at - partly.knownCount;
  return baseOffset === undefined ? undefined : baseOffset + at;
}

export function lastOffsetOf(batch: AckedBatch): number | undefined {
  return offsetAt(batch, batch.recordCount - 1);
}
