/** Reads the options that are stored in the record of a job. */
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type DecodedRecord, optionsIn, releasedOptionsIn, type StoredOptions } from '../../protocol/index.ts';

export function storedOptionsOf(topic: CatalogTopic, record: DecodedRecord): StoredOptions | undefined {
  return optionsIn(record, topic.name, crc32c) ?? (topic.streams === true ? releasedOptionsIn(record) : undefined);
}
