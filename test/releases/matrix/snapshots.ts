/**
 * Makes a release store snapshots, so that the next start reads the state from them instead of replaying entries.
 *
 * No request takes a snapshot of the catalog or of an internal topic. Every replica stores one when it seals a segment,
 * so those logs get changes that no kind looks at, until their segments are full.
 */
import { readdirSync } from 'node:fs';
import { type Client, utf8 } from '../../../src/client/index.ts';
import type { TestNode } from '../../processes/support/test-node.ts';
import { listOf } from '../../support/copies.ts';
import type { Version } from '../../support/released.ts';
import { createTopic } from './create-topic.ts';
import { isSince, WEEK_MS } from './kind.ts';

/** Long names and values fill a segment sooner. */
const FILLER = 'filler'.padEnd(190, '-');
const VALUE = 'filler'.padEnd(30_000, '-');

interface InternalLogs {
  readonly since: Version;
  readonly partitions: number;
  /** How many changes are made at once. */
  readonly concurrency: number;
  change(client: Client, serial: number): Promise<unknown>;
}

const INTERNAL_LOGS: Readonly<Record<string, InternalLogs>> = {
  catalog: {
    since: '0.1.0',
    partitions: 1,
    concurrency: 20,
    change: ({ admin }, serial) => admin.setRetention(FILLER, { maxRecords: 1 + serial }),
  },
  '.coordinator': {
    since: '0.2.0',
    partitions: 16,
    concurrency: 128,
    change: ({ admin }, serial) =>
      admin.savePositions(`${FILLER}${serial % 128}`, [{ topic: FILLER, partition: 0, next: (serial >> 7) % 2 }]),
  },
  '.later': {
    since: '0.3.0',
    partitions: 4,
    concurrency: 8,
    async change(client, serial) {
      const outbox = client.outbox(`filler-${serial}`, { check: () => 'rollback' });
      await (await outbox.prepare([{ topic: FILLER, value: VALUE }], { ref: 'filler' })).rollback();
    },
  },
  '.stored-schedules': {
    since: '0.6.0',
    partitions: 1,
    concurrency: 1,
    async change({ admin }) {
      await admin.storeSchedule('filler', { everyMs: WEEK_MS }, { topic: FILLER, value: VALUE.slice(0, 10_000) });
      await admin.deleteSchedule('filler');
    },
  },
};

/** Returns the path of the latest snapshot of each log that has one. */
function latestSnapshots(node: TestNode): string[] {
  return readdirSync(node.path('logs')).flatMap((log) => {
    const snapshots = readdirSync(node.path('logs', log)).filter((file) => /^snapshot-\d+$/.test(file));
    return snapshots.length === 0 ? [] : [`${log}/${snapshots.sort().at(-1)}`];
  });
}

/** @param node Any node, since all of them have replicas of all logs. */
export async function takeSnapshots(client: Client, version: Version, node: TestNode): Promise<void> {
  const { admin } = client;
  // Only the leaders store these snapshots, so the other replicas of a topic start from their entries.
  const ofTopics = (await listOf(admin.listTopics())).flatMap(({ name, partitions }) =>
    partitions.map(({ partition }) => admin.snapshot(name, partition)),
  );
  await Promise.all(ofTopics);

  await createTopic(client, { name: FILLER });
  await client.topic(FILLER, utf8).append({ value: 'filler' });
  for (const [what, { since, partitions, concurrency, change }] of Object.entries(INTERNAL_LOGS)) {
    if (!isSince(version, since)) continue;
    const earlier = latestSnapshots(node);
    let serial = 0;
    while (latestSnapshots(node).filter((path) => !earlier.includes(path)).length < partitions) {
      if (serial > 100 * concurrency) throw new Error(`${serial} changes have not filled the segments of ${what}.`);
      await Promise.all(Array.from({ length: concurrency }, () => change(client, serial++)));
    }
  }
}
