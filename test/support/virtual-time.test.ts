/** The virtual clock and network that most tests run on. They rely on internals of Node.js and vitest. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep, setImmediate as tick } from 'node:timers/promises';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { describe, expect, onTestFinished, test } from 'vitest';
import { block } from './virtual/block.ts';
import { TICK_MS } from './virtual/event-loop.ts';
import { refusals } from './virtual/install.ts';

const DAY_MS = 86_400_000;

describe('the clock', () => {
  test('jumps to each timer that was not cleared', async () => {
    const startMs = Date.now();
    const fired: number[] = [];
    const record = (): number => fired.push((Date.now() - startMs) / DAY_MS);
    const interval = setInterval(record, 2 * DAY_MS);
    setTimeout(record, 3 * DAY_MS);
    clearTimeout(setTimeout(record, DAY_MS));
    await sleep(5 * DAY_MS);
    clearInterval(interval);
    await sleep(5 * DAY_MS);
    expect(fired).toEqual([2, 3, 4]);
    expect(new Date()).toEqual(new Date(startMs + 10 * DAY_MS));
  });

  test('advances while a loop polls', async () => {
    const signal = AbortSignal.timeout(1);
    let ticks = 0;
    for (; !signal.aborted; ticks++) await tick();
    expect(ticks).toBe(1 / TICK_MS + 1);
  });

  test('fires an interval once after a stall', async () => {
    let calls = 0;
    const interval = setInterval(() => calls++, 10);
    block(1_000);
    await sleep(5);
    clearInterval(interval);
    expect(calls).toBe(1);
  });

  test.each([
    ['a file is read', () => readFile('package-lock.json')],
    ['a module loads', () => import('./spoil.ts')],
    ['a digest is computed', () => crypto.subtle.digest('SHA-256', Buffer.alloc(4_000_000))],
    ['bytes are compressed', () => promisify(gzip)(Buffer.alloc(4_000_000))],
  ])('stands still while %s', async (_, work) => {
    const signal = AbortSignal.timeout(1);
    await work();
    expect(signal.aborted).toBe(false);
  });

  test('rejects a sleep when its signal aborts', async () => {
    await expect(sleep(10, undefined, { signal: AbortSignal.timeout(5) })).rejects.toMatchObject({
      name: 'AbortError',
    });
  });

  test('runs a timer in the asynchronous context that set it', async () => {
    const storage = new AsyncLocalStorage<string>();
    onTestFinished(() => storage.disable());
    const seenIn = (store: string) =>
      new Promise((resolve) => storage.run(store, () => setTimeout(() => resolve(storage.getStore()), 1)));
    expect(await Promise.all([seenIn('a'), seenIn('b')])).toEqual(['a', 'b']);
  });
});

describe('a connection', () => {
  async function connected(): Promise<{ client: Socket; accepted: Socket; port: number }> {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const client = connect(port, '127.0.0.1');
    const [accepted] = await once(server, 'connection');
    server.close();
    return { client, accepted, port };
  }

  test('blocks its writer until the other end reads, and then delivers all bytes and the end', async () => {
    const { client, accepted } = await connected();
    const bytes = Buffer.alloc(3_000_000, 'abcdefg');
    client.end(bytes);
    await sleep(DAY_MS);
    expect(client.writableFinished).toBe(false);
    expect((await buffer(accepted)).equals(bytes)).toBe(true);
    expect(client.writableFinished).toBe(true);
  });

  test('is reset when the other end closes with unread bytes', async () => {
    const { client, accepted } = await connected();
    client.write('unread');
    accepted.destroy();
    expect(await once(client, 'error')).toMatchObject([{ code: 'ECONNRESET' }]);
  });

  test('times out on virtual time', async () => {
    const { client } = await connected();
    const startMs = performance.now();
    await once(client.setTimeout(DAY_MS), 'timeout');
    expect(performance.now() - startMs).toBe(DAY_MS);
  });

  test('is refused after its listener has closed', async () => {
    const { port } = await connected();
    expect(await once(connect(port, '127.0.0.1'), 'error')).toMatchObject([{ code: 'ECONNREFUSED' }]);
  });
});

test('what needs real time is refused, with the remedy', () => {
  expect(() => spawn(process.execPath, ['--version'])).toThrow('test/support/real-time.ts');
  expect(() => expect.poll(() => true)).toThrow('eventually()');
  expect(refusals.splice(0)).toHaveLength(2);
});
