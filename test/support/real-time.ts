/** Timeout of every test and hook, in real time. It detects hangs, so even an overloaded machine must not reach it. */
export const HANG_MS = 900_000;

/** The folders and files that need real time. Their tests may assert only what holds after a stall of any length. */
const REAL_TIME: readonly string[] = [
  // Child processes
  'test/bench/interruption.whole.test.ts',
  'test/bench/machine.test.ts',
  'test/bench/manual.test.ts',
  'test/bench/peers.test.ts',
  'test/bench/run.long.test.ts',
  'test/bench/volume.test.ts',
  'test/tools/backup/s3-store.test.ts',
  'test/bin/cli/child-program.test.ts',
  'test/bin/client-package.test.ts',
  'test/bullmq/',
  'test/client/entry-points.test.ts',
  'test/crash-lab/free-ports.test.ts',
  'test/crash-lab/namespaces.test.ts',
  'test/deploy/',
  'test/house/api-docs.test.ts',
  'test/house/openapi.test.ts',
  'test/kafka/',
  'test/processes/',
  'test/protocol/browser.test.ts',
  'test/releases/backup-formats.test.ts',
  'test/releases/job-options.test.ts',
  'test/releases/journal.test.ts',
  'test/releases/kafka.test.ts',
  'test/releases/killed-nodes.test.ts',
  'test/releases/merged-calls.test.ts',
  'test/releases/programs.test.ts',
  'test/releases/shared-groups.test.ts',
  'test/releases/types.test.ts',
  'test/server/http-examples.test.ts',
  'test/storage/lock.test.ts',
  'test/support/count-reporter.test.ts',
  'test/support/replay.test.ts',
  // Browsers
  'test/e2e/browser.test.ts',
  'test/e2e/console-balance.long.test.ts',
  'test/e2e/console-on-call.long.test.ts',
  'test/e2e/console.long.test.ts',
  'test/e2e/console.test.ts',
  'test/e2e/event-source.test.ts',
  'test/e2e/other-sites.test.ts',
  'test/e2e/secure-page.long.test.ts',
  'test/e2e/slow-link.long.test.ts',
  'test/e2e/slow-link.test.ts',
  // TLS
  'test/bin/cert/',
  'test/tools/mirror/secure-mirror.test.ts',
  'test/client/replaced-ca.test.ts',
  'test/client/tls.test.ts',
  'test/client/webhook/tls.test.ts',
  'test/server/admin-file.test.ts',
  'test/server/fetch-key-set.test.ts',
  'test/server/http-framing.test.ts',
  'test/server/tls/',
  // The sockets, timers and disks of the operating system
  'test/bin/commands/disk-timing.test.ts',
  'test/bin/doctor/checks.test.ts',
  'test/server/connection-limits.test.ts',
  'test/server/listener-close.test.ts',
  'test/client/platform-node.test.ts',
  'test/contract/disk.test.ts',
  'test/contract/socket.test.ts',
  'test/contract/ways.test.ts',
  'test/e2e/fake-timers.test.ts',
  'test/e2e/restarts.test.ts',
  'test/server/durable-streams-suite.long.test.ts',
  'test/server/node-env.test.ts',
  'test/server/log-sink.test.ts',
  'test/server/peer-names.test.ts',
  'test/testing/test-broker.test.ts',
];

/** Files in those folders that run on virtual time. */
const EXCEPTIONS: readonly string[] = [
  'test/bullmq/edges.test.ts',
  'test/bullmq/bursts.test.ts',
  'test/bullmq/races.test.ts',
  'test/bullmq/restore.test.ts',
  'test/bullmq/virtual.test.ts',
  'test/bullmq/year.test.ts',
  'test/deploy/engines.test.ts',
  'test/processes/examples/mcp-event-store.test.ts',
  'test/processes/examples/resumable-stream.test.ts',
  'test/processes/examples/socketio-adapter.test.ts',
];

export function needsRealTime(path: string): boolean {
  return REAL_TIME.some((prefix) => path.startsWith(prefix)) && !EXCEPTIONS.includes(path);
}
