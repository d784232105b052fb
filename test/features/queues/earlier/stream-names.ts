/** Appends jobs with stream names, as releases up to 0.11.0 stored them. */
import { randomBytes } from 'node:crypto';
import { vi } from 'vitest';
import { Produce } from '../../../../src/broker/appends/produce.ts';
import { utf8 } from '../../../../src/client/index.ts';
import { crc32c } from '../../../../src/partition/index.ts';
import {
  encodeRecordBatch,
  JOB_HEADER,
  type JobOptions,
  LogError,
  optionsHeaderOf,
  type RecordHeader,
} from '../../../../src/protocol/index.ts';
import type { TestBroker } from '../../../../src/testing/index.ts';

export interface MarkedJob extends Pick<JobOptions, 'name' | 'replace' | 'afterMs' | 'priority' | 'maxDeliveries'> {
  readonly askedMs?: number;
  readonly value: string;
}

type Origin = 'job' | 'list' | 'outbox';

export type EnqueueMarked = (
  job: MarkedJob,
  origin?: Exclude<Origin, 'outbox'>,
) => Promise<{ readonly id: string; readonly isNew: boolean }>;

const TOPIC = 'mails';

/** The mark alone always replaces, unless the append is conditional. Any other meaning needs the options too. */
function hasOptions({ replace, priority, maxDeliveries }: MarkedJob, origin: Origin): boolean {
  return (priority ?? maxDeliveries) !== undefined || origin === 'list' || (origin === 'outbox' && replace === false);
}

/** The record of a job in the topic `mails`. */
export function markedRecord(
  job: MarkedJob,
  origin: Origin,
): { readonly key: string | undefined; readonly value: string; readonly headers: readonly RecordHeader[] } {
  const { name, value, replace = false, afterMs, priority = 0, maxDeliveries, askedMs = Date.now() } = job;
  const dueMs = afterMs === undefined ? 0 : Date.now() + afterMs;
  const isNamed = name !== undefined;
  if (!hasOptions(job, origin)) return { key: name, value, headers: [jobHeaderOf({ isNamed, dueMs })] };
  const named = { name, isNameKey: true, isChecked: origin !== 'outbox' || undefined, askedMs } as const;
  const options = { ...named, keepNameMs: 0, replace, dueMs, priority, maxDeliveries };
  const headers = [jobHeaderOf({ isNamed, dueMs: 0 }), optionsHeaderOf(options, TOPIC, Buffer.from(value), crc32c)];
  return { key: name, value, headers };
}

/** Returns a function that enqueues in the first partition of `mails`, whose queue is `send`. */
export async function markedJobsOf(broker: TestBroker): Promise<EnqueueMarked> {
  const client = broker.client();
  const { admin } = client;
  // No public call reaches the leader in this form, so a refused append reveals the node's path for appends.
  const spy = vi.spyOn(Produce.prototype, 'append').mockRejectedValueOnce(new LogError('INVALID'));
  await Promise.allSettled([client.topic(TOPIC, utf8).append({ value: '' })]);
  const produce = spy.mock.contexts[0] as Produce;
  const [, caller] = spy.mock.calls[0]!;
  spy.mockRestore();
  return async (job, origin = 'job') => {
    const { key, value, headers } = markedRecord(job, origin);
    const isChecked = hasOptions(job, origin);
    if (isChecked) await admin.run('importAdmission', { topic: TOPIC, hasJobOptions: true });
    const record = { key: key === undefined ? undefined : Buffer.from(key), value: Buffer.from(value), headers };
    const request = {
      topic: { name: TOPIC },
      partition: 0,
      batch: encodeRecordBatch([record], { nowMs: Date.now(), crc32c }),
      producer: { id: randomBytes(16).toString('hex'), epoch: 0, sequence: 0 },
      redirect: false,
      ifVersion: isChecked || key === undefined || job.replace === true ? undefined : ('new' as const),
      jobOrigin: key === undefined ? undefined : origin,
    };
    try {
      const { topicId, baseOffset, offsets, duplicates = [] } = await produce.append(request, caller);
      return { id: `${topicId}-0-${offsets?.[0] ?? baseOffset}`, isNew: duplicates.length === 0 };
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT') throw error;
      return { id: (await admin.getJob(TOPIC, 'send', { name: key! })).job, isNew: false };
    }
  };
}

function jobHeaderOf({ isNamed, dueMs }: { isNamed: boolean; dueMs: number }) {
  const parts = [...(isNamed ? ['named'] : []), ...(dueMs > 0 ? [`due=${dueMs}`] : [])];
  return { key: JOB_HEADER, value: Buffer.from(parts.join()) };
}
