// @module-tag slow
import fs from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { type Broker, type BrokerConfig, connect, createBroker, utf8 } from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { block } from '../support/virtual/block.ts';

const closers: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

async function broker(config: BrokerConfig = {}): Promise<Broker> {
  const created = await createBroker({ storage: 'memory', listen: false, ...config });
  closers.push(() => created.stop());
  await created.ready();
  return created;
}

async function valuesFrom(client: ReturnType<Broker['client']>, count: number): Promise<string[]> {
  const values: string[] = [];
  for await (const record of client.topic('t', utf8).subscribe({ from: 'earliest' })) {
    values.push(record.value);
    if (values.length === count) break;
  }
  return values;
}

describe('a broker in this process', () => {
  test('appends and reads records without a socket', async () => {
    const embedded = await broker();
    expect([embedded.url, embedded.status]).toEqual([undefined, 'ready']);
    const client = embedded.client();
    await client.admin.createTopic({ name: 't' });
    const topic = client.topic('t', utf8);
    const acks = await Promise.all(Array.from({ length: 100 }, (_, i) => topic.append({ value: `v${i}` })));
    expect(acks.map(({ offset }) => Number(offset)).sort((a, b) => a - b)).toEqual(
      Array.from({ length: 100 }, (_, i) => i),
    );
    expect((await valuesFrom(embedded.client(), 100)).sort()).toEqual(
      Array.from({ length: 100 }, (_, i) => `v${i}`).sort(),
    );
    expect(await embedded.metrics()).toContain('logdrive_append_records_total{face="embedded"} 100');
  });

  test.each([undefined, true])('blocks the application with flushes only on request: %s', async (inlineFlush) => {
    // Writes end in the page cache, so that the disk is fast enough for inline flushes.
    const { open, writevSync } = fs;
    const openCached = (path: string, flags: number | string, mode: number, done: () => void): void =>
      open(path, typeof flags === 'number' ? flags & ~fs.constants.O_DSYNC : flags, mode, done);
    const writeAtOnce = (fd: number, chunks: Uint8Array[], at: number, done: (e: null, n: number) => void): void =>
      done(null, writevSync(fd, chunks, at));
    vi.spyOn(fs, 'open').mockImplementation(openCached as typeof fs.open);
    vi.spyOn(fs, 'writev').mockImplementation(writeAtOnce as typeof fs.writev);
    const inline = vi.spyOn(fs, 'writevSync');
    const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-'));
    closers.push(async () => {
      vi.restoreAllMocks();
      await rm(dataDir, { recursive: true });
    });
    const embedded = await broker({ storage: 'disk', dataDir, wal: inlineFlush ? { inlineFlush } : {} });
    const client = embedded.client();
    await client.admin.createTopic({ name: 't' });
    const append = () => client.topic('t', utf8).append({ value: 'v' });
    if (inlineFlush) while (inline.mock.calls.length === 0) await append();
    else for (let count = 0; count < 50; count++) await append();
    expect(inline.mock.calls.length > 0).toBe(inlineFlush === true);
  });

  test('copies its input, as a socket would', async () => {
    const embedded = await broker();
    const client = embedded.client();
    await client.admin.createTopic({ name: 't' });
    const bytes = Buffer.from('before');
    const append = client.topic('t').append({ value: bytes });
    await append;
    bytes.fill(0);
    expect(await valuesFrom(embedded.client(), 1)).toEqual(['before']);
  });

  test('carries large batches both ways, whole', async () => {
    const embedded = await broker();
    const client = embedded.client();
    await client.admin.createTopic({ name: 't' });
    const values = Array.from({ length: 20 }, (_, i) => `${i}`.padEnd(500_000, 'x'));
    const topic = client.topic('t', utf8);
    for (const value of values) await topic.append({ value });
    expect(await valuesFrom(client, 20)).toEqual(values);
  });

  test('serves other processes too when it listens', async () => {
    const embedded = await broker({ listen: '127.0.0.1:0' });
    await embedded.client().admin.createTopic({ name: 't' });
    const remote = await connect(embedded.url as string);
    closers.push(() => remote.close());
    await remote.topic('t', utf8).append({ value: 'over a socket' });
    expect(await valuesFrom(embedded.client(), 1)).toEqual(['over a socket']);
  });

  test('keeps what was appended on disk', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-embedded-'));
    closers.push(() => rm(dataDir, { recursive: true, force: true }));
    const first = await broker({ storage: 'disk', dataDir });
    const client = first.client();
    await client.admin.createTopic({ name: 't' });
    await client.topic('t', utf8).append({ value: 'kept' });
    await first.stop();
    const second = await broker({ storage: 'disk', dataDir });
    expect(await valuesFrom(second.client(), 1)).toEqual(['kept']);
  });

  test('ends its clients when it stops, and says so', async () => {
    const embedded = await broker();
    const client = embedded.client();
    await client.admin.listTopics();
    await embedded[Symbol.asyncDispose]();
    expect([embedded.status, client.state]).toEqual(['stopped', 'closed']);
    await expect(client.topic('t').append({ value: new Uint8Array(1) })).rejects.toMatchObject({ code: 'CLOSED' });
    expect(() => embedded.client()).toThrow(expect.objectContaining({ code: 'CLOSED' }));
  });

  test('forgets a client that was closed: a program may open one for every job', async () => {
    setFlagsFromString('--expose-gc');
    const collectGarbage = runInNewContext('gc') as () => void;
    const embedded = await broker();
    const closed: WeakRef<object>[] = [];
    for (let i = 0; i < 20; i++) {
      const client = embedded.client();
      await client.admin.cluster();
      await client.close();
      closed.push(new WeakRef(client));
    }
    await new Promise((resolve) => setImmediate(resolve));
    collectGarbage();
    expect(closed.filter((client) => client.deref() !== undefined).length).toBeLessThan(5);
  });

  test('says nothing on stderr when a test keeps the process busy', async () => {
    const written = vi.spyOn(fs, 'writeSync');
    closers.push(async () => written.mockRestore());
    const embedded = await broker();
    block(300);
    await eventually(async () => /^logdrive_stalls_total [1-9]/m.test(await embedded.metrics()), { what: 'the stall' });
    expect(written).not.toHaveBeenCalled();
  });

  test('refuses a configuration that makes no sense before anything starts', async () => {
    await expect(createBroker({ raft: { heartbeatMs: 100 } })).rejects.toThrow('electionMsMin');
    // Not the standard port in silence.
    await expect(createBroker({ storage: 'memory', listen: 5000 as never })).rejects.toThrow('listen');
  });
});
