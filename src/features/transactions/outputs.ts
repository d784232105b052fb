/**
 * Turns the records of `commitBatch` into one batch for each target. A commit cannot be withdrawn, so the records get
 * every check here. A refusal names the record by its index in the request.
 */
import { recordOfJson } from '../../base/record-json.ts';
import { withMoment } from '../../base/times.ts';
import { jobRecord, listedJob } from '../../broker/appends/job-record.ts';
import { checkBatch, checkRecordSize, expectMarkedValues } from '../../broker/appends/record-check.ts';
import type { Context } from '../../broker/feature.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { Route } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  BATCH_RECORDS_MAX,
  checkedJobOptions,
  checkProducedBatch,
  decodeRecords,
  ENQUEUE_HEADER,
  encodeRecordBatch,
  type Fields,
  type FieldsOf,
  type JobOptions,
  LogError,
  type NewRecord,
  partitionOfKey,
  readBatchHeader,
  splitBatches,
  TOPIC_NAME_BYTES_MAX,
  withoutJobOptions,
} from '../../protocol/index.ts';
import { expectNoJobNames, expectTarget } from './targets.ts';

export interface OutputPermissions {
  expectAppender(topic: string): void;
  /** Returns the batch as the caller may append it. */
  allowed(topic: string, batch: Uint8Array): Uint8Array;
  /** Charges the caller's quota. */
  charge(bytes: number): void;
}

export interface OutputBatch {
  readonly route: Route;
  readonly batch: Uint8Array;
  readonly hasJobOptions: boolean;
}

interface Output {
  readonly index: number;
  readonly topic: string;
  readonly record: NewRecord;
  readonly options?: JobOptions | undefined;
  /** The batch in which the record arrived. Absent for JSON, and for a record that the node changes. */
  readonly source?: Uint8Array;
}

/** The size limit applies to all batches together. */
const ANY_SIZE = { batchBytesMax: Number.POSITIVE_INFINITY };

/** @throws LogError TOO_LARGE without the detail `records` if the output has to be split over several commits. */
export function outputBatchesOf(
  context: Context,
  fields: FieldsOf<'commitBatch'>,
  payload: Uint8Array,
  permissions: OutputPermissions,
): readonly OutputBatch[] {
  const { records = [], outputs = [] } = fields;
  const binary = binaryOutputs(context, outputs, payload);
  if (binary.length > 0 && records.length > 0)
    throw new LogError('INVALID', 'A commit has records or outputs, not both.');
  const all = binary.length > 0 ? binary : jsonOutputs(records as readonly Fields[], context.env.clock.nowMs());
  // The records without a key keep the order of their input partition.
  const keyless = crc32c(Buffer.from(fields.topic)) + fields.partition;
  const batches = [...Map.groupBy(all, ({ topic }) => topic)].flatMap(([name, own]) => {
    const topic = naming(own[0]!, () => {
      permissions.expectAppender(name);
      return context.routes.topic({ name });
    });
    const count = topic.partitions.length;
    const placed = Map.groupBy(own, ({ record: { key } }) =>
      key === undefined ? keyless % count : partitionOfKey(key, count),
    );
    return Array.from(placed, ([partition, some]) =>
      batchOf(context, { topic, partition: topic.partitions[partition]! }, some, permissions),
    );
  });
  expectSize(
    context,
    batches.reduce((sum, { batch }) => sum + batch.length, 0),
  );
  return batches;
}

function binaryOutputs(context: Context, topics: readonly string[], payload: Uint8Array): readonly Output[] {
  expectSize(context, payload.length);
  const batches = splitBatches(payload);
  if (batches.length !== topics.length) {
    const what = `outputs names ${topics.length} topics, but the request has ${batches.length} record batches.`;
    throw new LogError('INVALID', `${what} Over HTTP, use records.`);
  }
  const outputs: Output[] = [];
  for (const [at, source] of batches.entries()) {
    if (outputs.length + checkProducedBatch(source, ANY_SIZE, crc32c).recordCount > BATCH_RECORDS_MAX)
      throw new LogError('TOO_LARGE', `A commit has at most ${BATCH_RECORDS_MAX} records. Commit smaller batches.`);
    const topic = topics[at]!;
    for (const record of decodeRecords(source)) {
      const index = outputs.length;
      if (record.headers.at(-1)?.key !== ENQUEUE_HEADER) outputs.push({ index, topic, record, source });
      else
        outputs.push({ index, topic, ...naming({ index, topic }, () => listedJob(record, context.env.clock.nowMs())) });
    }
  }
  return outputs;
}

function jsonOutputs(records: readonly Fields[], nowMs: number): readonly Output[] {
  return records.map(({ topic, ...given }, index) => {
    if (typeof topic !== 'string')
      throw new LogError('INVALID', `Output record ${index} must name its topic.`, {
        details: { records: String(index) },
      });
    return naming({ index, topic }, () => {
      // Python copies a record without its offset, and a record from Kafka can have any number of headers.
      const record = recordOfJson(withoutJobOptions(given), Number.POSITIVE_INFINITY);
      return { index, topic, record, options: checkedJobOptions({ ...withMoment(given), key: record.key }, nowMs) };
    });
  });
}

function batchOf(
  context: Context,
  route: Route,
  outputs: readonly Output[],
  permissions: OutputPermissions,
): OutputBatch {
  const { batchBytesMax, recordBytesMax = batchBytesMax } = context.options;
  const checked = (some: readonly Output[]): Uint8Array => {
    for (const { record, options } of some) {
      checkRecordSize(record, recordBytesMax);
      if (options?.name !== undefined) throw new LogError('INVALID', 'A transaction cannot append a named job.');
    }
    const batch = permissions.allowed(route.topic.name, encoded(route.topic, some, context.env.clock.nowMs()));
    expectTarget(route.topic);
    checkBatch(route, batch, ANY_SIZE);
    expectMarkedValues(route.topic, batch);
    expectNoJobNames(route.topic, batch);
    if (some.some(isDelayed)) expectQueue(route.topic);
    return batch;
  };
  try {
    return { route, batch: checked(outputs), hasJobOptions: outputs.some(hasOptions) };
  } catch (error) {
    // The checks take whole batches, so the refused record is found by checking each record alone.
    for (const output of outputs) naming(output, () => checked([output]));
    throw error;
  }
}

function isDelayed({ options }: Output): boolean {
  return (options?.afterMs ?? options?.at) !== undefined;
}

/** Only a queue delays a job. Readers of the topic get its record at once. */
function expectQueue({ name, queues }: CatalogTopic): void {
  if (queues?.length) return;
  const what = `Topic "${name}" has no queue, so afterMs and at would not delay the record.`;
  throw new LogError('INVALID', `${what} Append it to a queue, or remove the delay.`);
}

/** A batch of the request whose records all go to one partition is used as it is. */
function encoded(topic: CatalogTopic, outputs: readonly Output[], nowMs: number): Uint8Array {
  const { source } = outputs[0]!;
  const isWhole = source !== undefined && readBatchHeader(source).recordCount === outputs.length;
  if (isWhole && outputs.every((output) => output.source === source)) return source;
  const records = outputs.map((output) =>
    hasOptions(output) ? jobRecord(topic, output, 'outbox', nowMs) : output.record,
  );
  return encodeRecordBatch(records, { nowMs, crc32c, isStored: true });
}

function hasOptions(output: Output): output is Output & { readonly options: JobOptions } {
  return output.options !== undefined && Object.keys(output.options).length > 0;
}

function expectSize({ options: { batchBytesMax: limitBytes } }: Context, actualBytes: number): void {
  if (actualBytes <= limitBytes) return;
  const what = `The output of a commit has at most ${limitBytes} bytes, not ${actualBytes}. Commit smaller batches.`;
  throw new LogError('TOO_LARGE', what, { details: { limitBytes, actualBytes } });
}

/** Runs a check, and adds the record to its refusal. */
function naming<T>({ index, topic }: Pick<Output, 'index' | 'topic'>, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (!LogError.is(error)) throw error;
    const details = { ...error.details, topic: topic.slice(0, TOPIC_NAME_BYTES_MAX), records: String(index) };
    throw new LogError(error.code, `Output record ${index}: ${error.message}`, { details });
  }
}
