/** Reads the key hashes of the records in a batch, without decoding their values. */
import {
  type DecodedHeader,
  hasPlainRecords,
  LogError,
  readBatchHeader,
  visitKeys,
} from '../../../../protocol/index.ts';
import { keyHashOf } from '../../key-hash.ts';
import { offsetsOf } from '../../machine/index.ts';

export interface KeyedRecord {
  readonly offset: number;
  readonly keyHash: number;
  /** The headers of a record without a value, which may be a marker. Otherwise empty. */
  readonly headers: readonly DecodedHeader[];
}

/** How much of the log is read at once to find keys. */
export const KEY_READ_BYTES: number = 256 * 1024;
const NO_HEADERS: readonly DecodedHeader[] = [];

/** Records that cannot be read have no key. */
export function keyedRecordsOf(batch: Uint8Array): readonly KeyedRecord[] {
  try {
    if (hasPlainRecords(batch)) {
      const found: KeyedRecord[] = [];
      visitKeys(batch, (record) => {
        const { offset, key } = record;
        const headers = record.isTombstone ? record.headers : NO_HEADERS;
        found.push({ offset, keyHash: keyHashOf(key), headers });
      });
      return found;
    }
  } catch (error) {
    if (!LogError.is(error)) throw error;
  }
  const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
  return offsetsOf([{ first: baseOffset, last: baseOffset + lastOffsetDelta }]).map((offset) => {
    return { offset, keyHash: 0, headers: NO_HEADERS };
  });
}
