/** The positions of the fields in the header of a record batch. record-batch.ts describes them. */
export const LENGTH_AT = 8;
export const LEADER_EPOCH_AT = 12;
export const MAGIC_AT = 16;
export const CRC_AT = 17;
export const ATTRIBUTES_AT = 21;
export const LAST_OFFSET_DELTA_AT = 23;
export const BASE_TIMESTAMP_AT = 27;
export const MAX_TIMESTAMP_AT = 35;
export const PRODUCER_ID_AT = 43;
export const PRODUCER_EPOCH_AT = 51;
export const SEQUENCE_AT = 53;
export const COUNT_AT = 57;

/** Bytes before and within the length field, which the length does not count. */
export const LENGTH_EXCLUDES = 12;
export const COMPRESSION_MASK = 0b111;
export const TRANSACTIONAL_BIT = 0x10;
export const CONTROL_BIT = 0x20;
