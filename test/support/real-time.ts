/** The test files that run on real time. */
const REAL_TIME: readonly string[] = [
  'test/testing/shop.test.ts',
  'test/testing/queues.test.ts',
  'test/testing/groups.test.ts',
  'test/client/streams/random.test.ts',
  'test/client/streams/deleted.test.ts',
  'test/processes/',
  'test/releases/',
  'test/bin/backup/meanwhile.test.ts',
  'test/bin/backup/restore.test.ts',
  'test/bin/commands/dead-partition.test.ts',
  'test/bin/mirror/impaired-source.test.ts',
  'test/bin/mirror/mirror.test.ts',
  'test/bin/mirror/released.test.ts',
  'test/bin/mirror/status.test.ts',
  'test/broker/copy-gaps.test.ts',
  'test/client/schedule/run-now.test.ts',
  'test/client/schedule/schedule.test.ts',
  'test/client/schedule/stored-state.test.ts',
  'test/client/webhook/from-queue.test.ts',
  'test/e2e/console-on-call.long.test.ts',
  'test/features/queues/job-ids.test.ts',
  'test/server/connection-limits.test.ts',
  'test/testing/outbox.test.ts',
  'test/testing/test-broker.test.ts',
];

/** Files in those folders that run on virtual time. */
const EXCEPTIONS: readonly string[] = ['test/processes/examples/resumable-stream.test.ts'];

export function needsRealTime(path: string): boolean {
  return REAL_TIME.some((prefix) => path.startsWith(prefix)) && !EXCEPTIONS.includes(path);
}
