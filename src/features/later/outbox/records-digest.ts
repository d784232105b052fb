/** Tells a retry of a transaction from another transaction with the same ref. */
import { createHash } from 'node:crypto';
import type { NewJob } from '../../../broker/appends/job-record.ts';

/** The headers of OpenTelemetry's propagators. They do not count, because a retry belongs to another trace. */
const TRACE_HEADER =
  /^(traceparent|tracestate|baggage|b3|uber-trace-id|x-amzn-trace-id)$|^(x-b3|uberctx|ot-tracer|ot-baggage)-/i;
const DIGEST_BYTES = 16;

/**
 * A digest of the records as the caller gave them, before the node adds times and chooses partitions. It is stored for
 * a day, so a later release must compute the same digest.
 * @param jobs The records by the name of their topic.
 */
export function recordsDigestOf(jobs: ReadonlyMap<string, readonly NewJob[]>): string {
  const hash = createHash('sha256');
  for (const [topic, own] of jobs) {
    for (const { record, options } of own) {
      const { key, value, isNull = false, timestampMs } = record;
      const headers = (record.headers ?? []).filter((header) => !TRACE_HEADER.test(header.key));
      const { name, keepNameMs = 0, replace = false, afterMs, at, priority, maxDeliveries, backoffMs } = options;
      const job = [name, keepNameMs, replace, afterMs, at, priority, maxDeliveries, backoffMs];
      const blobs = [key, value, ...headers.map((header) => header.value)];
      const lengths = blobs.map((blob) => blob?.length);
      hash.update(JSON.stringify([topic, isNull, timestampMs, job, headers.map((header) => header.key), lengths]));
      for (const blob of blobs) if (blob !== undefined) hash.update(blob);
    }
  }
  return hash.digest().toString('base64url', 0, DIGEST_BYTES);
}
