/** Gets the records of carried and redriven jobs from their parcels or dead letters, once the originals are gone. */
import { onLogError } from '../../../../base/background.ts';
import { crc32c } from '../../../../partition/index.ts';
import { encodeRecordBatch, jobIdOf, ORIGIN_HEADER, patchBatch } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { CarriedRecords } from '../../jobs/carried-records.ts';
import { jobIdAt, jobSourceOf } from '../../jobs/job-ids.ts';
import type { QueuePartition } from '../queue-log.ts';
import { LetterReader } from './letter-reader.ts';
import type { Copies } from './range-reader.ts';

export function letterCopies(context: QueueContext, queue: QueuePartition): Copies {
  const { machine, name, topicId, partition } = queue;
  const letters = new LetterReader(context);
  const { host, env } = context;
  const parcels = new CarriedRecords(machine, () => {
    const groupId = host.catalog.topicById(topicId)?.partitions[partition]?.groupId;
    return groupId === undefined ? undefined : host.get(groupId)?.reads;
  });
  const unavailable = onLogError((error) => {
    env.logger.debug({ err: error, queue: name }, 'the record of a carried job cannot be read; retrying');
    return 'unavailable' as const;
  });
  return {
    isLocal: (offset) => machine.carried.has(offset) && machine.get(name)?.find(offset)?.copy === undefined,
    isOpen: (offset) => machine.get(name)?.find(offset) !== undefined,
    async read(offset) {
      const carried = await parcels.batchAt(offset).catch(unavailable);
      if (carried !== undefined) return carried;
      const copy = machine.get(name)?.find(offset)?.copy;
      const record = copy && (await letters.read({ group: queue.groupId, offset }, copy));
      if (record === undefined || record === 'unavailable') return record;
      const topic = context.routes.topic({ id: topicId });
      // The origin header is sent only if the offset does not give the id.
      const id = jobIdOf({ ...record, offset }, jobSourceOf(topic, partition));
      const hasOwnId = id === jobIdAt(topic, partition, offset);
      const headers = record.headers.filter(({ key }) => key !== ORIGIN_HEADER || !hasOwnId);
      const batch = encodeRecordBatch([{ ...record, headers }], { nowMs: record.timestampMs, crc32c, isStored: true });
      patchBatch(batch, offset, 0);
      return batch;
    },
  };
}
