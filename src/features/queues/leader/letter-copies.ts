/** Rebuilds the records of redriven jobs from their dead letters, once the originals are trimmed or erased. */
import { crc32c } from '../../../partition/index.ts';
import { encodeRecordBatch, jobIdOf, patchBatch, producerHeaders } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobIdAt, jobSourceOf } from '../job-ids.ts';
import { LetterReader } from './letter-reader.ts';
import type { QueuePartition } from './queue-log.ts';
import type { Copies } from './range-reader.ts';

export function letterCopies(context: QueueContext, { machine, name, topicId, partition }: QueuePartition): Copies {
  const letters = new LetterReader(context);
  return {
    isOpen: (offset) => machine.get(name)?.find(offset) !== undefined,
    async read(offset) {
      const copy = machine.get(name)?.find(offset)?.copy;
      const record = copy && (await letters.read(copy));
      if (record === undefined || record === 'unavailable') return record;
      const topic = context.routes.topic({ id: topicId });
      // Older workers show the origin header to handlers, so it is sent only if the offset does not give the id.
      const id = jobIdOf({ ...record, offset }, jobSourceOf(topic, partition));
      const headers = id === jobIdAt(topic, partition, offset) ? producerHeaders(record.headers) : record.headers;
      const batch = encodeRecordBatch([{ ...record, headers }], { nowMs: record.timestampMs, crc32c, isStored: true });
      patchBatch(batch, offset, 0);
      return batch;
    },
  };
}
