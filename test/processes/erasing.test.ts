/** Deleted streams on real disks, while nodes are killed, and in a backup. */
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { IS_LONG } from '../support/amount.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { bytesOf } from '../support/storage-fixture.ts';
import { TestCluster } from './support/test-cluster.ts';

const FLAGS = [
  ...['--streams-erase-ms', '1000'],
  ...['--wal-segment-bytes', '128KiB'],
  ...['--limits-batch-bytes-max', '64KiB'],
  ...['--limits-record-bytes-max', '32KiB'],
];
/** A pass takes some seconds. */
const SLOW = ['--compaction-io-bytes-per-second', '1MiB'];
const SECRET = 'the secret of ann';
const ROUNDS = 50;
/** How gzip data of the fastest level begins. */
const GZIP_HEADER = Buffer.from('1f8b08000000000004', 'hex');

async function filesWith(text: string | Buffer, directory: string): Promise<string[]> {
  const found: string[] = [];
  for (const entry of await readdir(directory, { withFileTypes: true, recursive: true })) {
    const path = join(entry.parentPath, entry.name);
    if (!entry.isFile()) continue;
    const bytes = await readFile(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
    });
    // The node has just renamed or removed it: its bytes may be in a file that was not listed.
    if (bytes === undefined) return filesWith(text, directory);
    if (bytes.includes(text)) found.push(path);
  }
  return found;
}

/** Two streams, in turn, so that every segment has records of both. */
async function fill(client: Client): Promise<void> {
  const topic = client.topic('chats', utf8);
  for (let round = 0; round < ROUNDS; round += 1) {
    await topic.stream('ann').appendBatch(Array.from({ length: 20 }, () => SECRET.padEnd(1_000, '.')));
    await topic.stream('bob').append(`round ${round}`);
  }
}

async function erased(client: Client): Promise<void> {
  const isErased = async (): Promise<boolean> =>
    (await client.topic('chats', utf8).stream('ann').info()).erased === true;
  await eventually(isErased, { what: 'the records to be erased', timeoutMs: 60_000 });
}

async function valuesOf(client: Client, name: string): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const { value } of client.topic('chats', utf8).stream(name).read({ follow: false })) values.push(value);
  return values;
}

async function bytesLeave(): Promise<void> {
  await using cluster = await TestCluster.create({ nodes: 3, flags: [...FLAGS, ...SLOW] });
  const client = await connect(cluster.servers);
  try {
    await client.admin.ensureTopic({ name: 'chats', streams: true });
    await fill(client);
    // Only a small append goes through the journal.
    await client.topic('chats', utf8).stream('ann').append(SECRET);
    // An acknowledgment only proves that a majority has the records.
    for (const { id, dataDir } of cluster.nodes)
      await eventually(async () => (await filesWith(SECRET, dataDir)).length > 0, { what: `the records on ${id}` });
    await client.topic('chats', utf8).stream('ann').delete();
    // The passes have begun by then. Any state of them is good for this test.
    await new Promise((resolve) => setTimeout(resolve, 3_000));
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await cluster.start();
    await erased(client);
    for (const id of ['n1', 'n2', 'n3']) expect(await filesWith(SECRET, join(cluster.dir, id))).toEqual([]);
    expect(await valuesOf(client, 'bob')).toEqual(Array.from({ length: ROUNDS }, (_, round) => `round ${round}`));
    for (const node of cluster.nodes) {
      const read = await logdriveOk(['consume', 'chats', '-o', 'earliest', '-e', '-s', node.address]);
      expect(read.stdout.toString().trim().split('\n')).toHaveLength(ROUNDS);
    }
  } finally {
    await client.close();
  }
}

/** Every batch has records of both streams, so erasing must replace all compressed data. */
async function compressedBytesLeave(): Promise<void> {
  await using cluster = await TestCluster.create({ nodes: 3, flags: [...FLAGS, ...SLOW] });
  await using client = await connect(cluster.servers);
  await client.admin.ensureTopic({ name: 'chats' });
  const producer = client.topic('chats', utf8).producer({ compression: 'gzip', lingerMs: 60_000 });
  const values = Array.from({ length: ROUNDS }, (_, round) => Buffer.from(bytesOf(round, 10_000)).toString('hex'));
  for (const value of values) {
    const sent = [producer.send({ key: 'ann', value: SECRET }), producer.send({ key: 'bob', value })];
    await Promise.all([...sent, producer.flush()]);
  }

  const rejoining = cluster.node('n3');
  await rejoining.drain();
  await rm(rejoining.path('logs', '0000000001', 'manifest'));
  rejoining.start();
  await eventually(() => rejoining.log.includes('a replica has rejoined'), { what: 'the replica to rejoin' });
  await client.admin.enableStreams('chats');
  const compressed = await filesWith(GZIP_HEADER, rejoining.path('logs', '0000000001'));
  expect(compressed.length).toBeGreaterThan(5);

  await client.topic('chats', utf8).stream('ann').delete();
  const hasBegun = async (): Promise<boolean> =>
    (await filesWith(GZIP_HEADER, rejoining.path('logs', '0000000001'))).length < compressed.length;
  await eventually(hasBegun, { what: 'the first rewritten segment' });
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await cluster.start();
  await erased(client);
  for (const { address, dataDir } of cluster.nodes) {
    for (const bytes of [GZIP_HEADER, SECRET]) expect(await filesWith(bytes, dataDir)).toEqual([]);
    await using reader = await connect(address, { discover: false });
    expect(await valuesOf(reader, 'bob')).toEqual(values);
  }
}

// test/broker/erasing.test.ts has simulated disks.
if (IS_LONG) {
  test('the bytes of a deleted stream leave all disks, although all nodes are killed meanwhile', bytesLeave);
  test('compressed batches are erased on all nodes, after a rejoin and although all are killed', compressedBytesLeave);
}

test('a backup has the streams as they are: open, closed, trimmed, deleted and erased', async () => {
  await using source = await TestCluster.create({ isNear: true, nodes: 1, flags: FLAGS });
  await using target = await TestCluster.create({ isNear: true, nodes: 1, flags: FLAGS });
  const [from, to] = [await connect(source.servers), await connect(target.servers)];
  try {
    await logdriveOk(['topic', 'create', 'chats', '--streams', '--retention-idle', '1d', '-s', source.servers]);
    await fill(from);
    const chats = from.topic('chats', utf8);
    await chats.stream('done').append('the end', { close: true });
    for (const name of ['dora', 'emma']) {
      const { offset } = await chats.stream(name).appendBatch(['1', '2', '3']);
      await chats.stream(name).trim(name === 'dora' ? offset! : offset! + 1);
    }
    await chats.stream('ann').delete();
    await erased(from);
    await chats.stream('carl').append('hello');
    await chats.stream('carl').delete();

    // A topic that was switched: what only looks like the end of a stream must do so after the restore, too.
    const old = from.topic('old', utf8);
    await from.admin.ensureTopic({ name: 'old' });
    await old.append({ key: 'open', value: 'one' });
    await old.append({ key: 'open', value: '', headers: { 'logdrive.stream': 'close' } });
    expect(await from.admin.ensureTopic({ name: 'old', streams: true })).toMatchObject({
      created: false,
      streams: true,
    });
    await old.stream('closed').append('one', { close: true });

    const file = join(source.dir, 'backup.logdrive');
    await logdriveOk(['snapshot', 'save', file, '-s', source.servers]);
    expect((await readFile(file)).includes(SECRET)).toBe(false);
    await logdriveOk(['snapshot', 'restore', file, '-s', target.servers]);

    const topic = await to.admin.describeTopic('chats');
    expect(topic).toMatchObject({ streams: true, retention: { streamIdleMs: 86_400_000 } });
    const restored = to.topic('chats', utf8);
    for (const name of ['bob', 'done']) {
      expect(await valuesOf(to, name)).toEqual(await valuesOf(from, name));
      expect(await restored.stream(name).info()).toEqual(await chats.stream(name).info());
    }
    for (const name of ['dora', 'emma']) {
      expect(await valuesOf(to, name)).toEqual(name === 'dora' ? ['3'] : []);
      const { erased: _erased, ...info } = await chats.stream(name).info();
      expect(await restored.stream(name).info()).toMatchObject(info);
    }
    await expect(restored.stream('done').append('more')).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
    expect(await to.topic('old', utf8).stream('open').info()).toEqual(await old.stream('open').info());
    expect(await to.topic('old', utf8).stream('open').info()).toMatchObject({ isClosed: false, records: 1 });
    expect(await to.topic('old', utf8).stream('closed').info()).toMatchObject({ isClosed: true, records: 1 });
    for (const name of ['ann', 'carl']) {
      expect(await restored.stream(name).info()).toMatchObject({ isDeleted: true, records: 0 });
      await restored.stream(name).append('again', { ifVersion: 'new' });
    }
    const names: string[] = [];
    for await (const { stream } of to.admin.listStreams('chats')) names.push(stream);
    expect(names.sort()).toEqual(['ann', 'bob', 'carl', 'done', 'dora', 'emma']);
  } finally {
    await from.close();
    await to.close();
  }
});
