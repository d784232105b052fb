/** Explains why a new consumer gets no records: one that has stopped without leaving still has the partitions. */
import { escapeControls } from '../../base/control-characters.ts';
import { type GroupInfo, LogError } from '../../protocol/index.ts';
import type { ReaderHost } from './partition-reader.ts';

/** A consumer that lacks partitions looks for the cause after this time. */
export const EXPLAIN_MS = 5_000;
/** A living consumer repeats its long poll immediately, and a join that leaves a consumer idle ends those polls. */
const OVERDUE_MS = 3_000;

export async function warnOfPredecessor(host: ReaderHost, group: string, topic: string): Promise<void> {
  let info: GroupInfo;
  try {
    info = await host.requests.run('describeGroupDetails', { group }, { urgency: 'background' });
  } catch (error) {
    // The node may be down. The consumer's own requests report an outage.
    if (LogError.is(error)) return;
    throw error;
  }
  const owners = new Set(info.partitions.filter((row) => row.topic === topic).map(({ owner }) => owner));
  const silent = info.consumers.find(({ consumer, overdueMs = 0 }) => owners.has(consumer) && overdueMs >= OVERDUE_MS);
  if (silent === undefined) return;
  const { consumer, process = consumer, sessionMs, heartbeatAgeMs = 0 } = silent;
  const seconds = Math.max(1, Math.ceil((sessionMs - heartbeatAgeMs) / 1_000));
  host.platform.warn(
    `logdrive: Group "${group}" waits up to ${seconds} s for the partitions of "${topic}" that ${escapeControls(process)} still owns. That ` +
      'consumer no longer responds. To avoid this wait, call drain() before a process exits, or subscribe with an instance.',
  );
}
