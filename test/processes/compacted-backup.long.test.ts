/**
 * Backup of a compacted topic during writes and compaction, restored into a new cluster: the remaining records keep
 * their offsets, and each key its latest value.
 */
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Running } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const TOPIC = 'latest';
const PARTITIONS = 3;
const KEYS = 40;
const ROUNDS = 100;
const TRIMMED = 500;
const FLAGS = [
  ...['--wal-segment-bytes', '256KiB'],
  ...['--limits-batch-bytes-max', '128KiB'],
  ...['--limits-record-bytes-max', '32KiB'],
];

interface Seen {
  readonly offset: number;
  readonly key: string;
  /** Empty for a tombstone. */
  readonly value: string;
}

/** All acknowledged records by partition and offset. */
type History = readonly Map<number, Seen>[];

async function write(client: Client, history: History, round: number): Promise<void> {
  const topic = client.topic(TOPIC, utf8);
  await Promise.all(
    history.map(async (records, partition) => {
      const made = Array.from({ length: KEYS }, (_, at) => {
        const isDeleted = at % 4 === 3 && (round + at) % 3 === 0;
        return {
          partition,
          key: `key-${at}`,
          isNull: isDeleted,
          value: isDeleted ? '' : `${round}/${at}`.padEnd(1_000, '.'),
        };
      });
      const { offset } = await topic.appendBatch(made);
      for (const [at, { key, value }] of made.entries())
        records.set(offset! + at, { offset: offset! + at, key, value });
    }),
  );
}

async function read(client: Client, partition: number): Promise<Seen[]> {
  const records: Seen[] = [];
  const options = { partitions: [partition], from: 'earliest', to: 'tail' } as const;
  for await (const { offset, key, value } of client.topic(TOPIC, utf8).subscribe(options)) {
    records.push({ offset, key: key!, value });
  }
  return records;
}

function latest(records: Iterable<Seen>): Map<string, Seen> {
  const table = new Map<string, Seen>();
  for (const record of records) table.set(record.key, record);
  for (const [key, { value }] of table) if (value === '') table.delete(key);
  return table;
}

describe('a compacted topic', () => {
  test('is saved under load and restored with its offsets, also after an interrupted restore', async () => {
    await using source = await TestCluster.create({ nodes: 1, flags: FLAGS });
    await using target = await TestCluster.create({ nodes: 1, flags: FLAGS });
    await logdriveOk(['topic', 'create', TOPIC, '--compact', '--partitions', `${PARTITIONS}`, '-s', source.servers]);
    const history: History = Array.from({ length: PARTITIONS }, () => new Map());
    const client = await connect(source.servers);
    for (let round = 0; round < ROUNDS; round += 1) await write(client, history, round);
    const hasHoles = async (): Promise<boolean> => {
      const counts = await Promise.all(history.map(async (_, partition) => (await read(client, partition)).length));
      return Math.max(...counts) < (KEYS * ROUNDS) / 2;
    };
    await eventually(hasHoles, { what: 'the topic to be compacted', timeoutMs: 40_000, pollMs: 500 });
    // Only now, because a trim ends the current compaction pass, and the next one begins a minute later.
    await client.admin.trim(TOPIC, TRIMMED, 0);

    let isSaved = false;
    const writing = (async () => {
      for (let round = ROUNDS; !isSaved; round += 1) await write(client, history, round);
    })();
    const file = join(source.dir, 'backup.logdrive');
    const saved = await logdriveOk(['snapshot', 'save', file, '-s', source.servers, '--output', 'json']);
    isSaved = true;
    await writing;
    await client.close();
    const [{ partitions }] = JSON.parse(saved.stdout.toString()).topics;
    expect(partitions[0].earliest).toBe(TRIMMED);
    for (const { earliest, tail, records } of partitions) expect(records).toBeLessThan(tail - earliest);

    const words = ['snapshot', 'restore', file, '-s', target.servers];
    const interrupted = new Running(words);
    const isThere = async (): Promise<boolean> =>
      (await logdriveOk(['topic', 'ls', '-s', target.servers])).stdout.toString().includes(TOPIC);
    await eventually(isThere, { what: 'the topic to be made' });
    interrupted.process.kill('SIGKILL');
    await interrupted.finished();
    // If the kill came too late, the topic is complete already.
    expect((await logdrive(words)).stderr).toMatch(/resuming an interrupted restore|TOPIC_EXISTS/);

    const reader = await connect(target.servers);
    for (const [partition, { earliest, tail }] of partitions.entries()) {
      const all = [...history[partition]!.values()].filter(({ offset }) => offset >= earliest && offset < tail);
      const found = await read(reader, partition);
      expect(latest(found)).toEqual(latest(all.sort((a, b) => a.offset - b.offset)));
      // The only differences are tombstones in place of removed records.
      const others = found.filter((seen) => seen.value !== history[partition]!.get(seen.offset)?.value);
      expect(others.every(({ value }) => value === '')).toBe(true);
    }
    await reader.close();
    const info = (await target.nodes[0]!.get(`/v1/topics/${TOPIC}`)) as Record<string, unknown>;
    expect(info.compaction).toEqual({ tombstoneRetentionMs: 86_400_000 });
    expect(info.partitions).toMatchObject(
      partitions.map(({ earliest, tail }: { earliest: number; tail: number }) => ({ earliest, tail })),
    );
  }, 120_000);
});
