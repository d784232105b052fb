/**
 * File handles: each is closed in the end, and never used afterward. The number of a closed handle is soon reused for
 * another file, which a late write would damage.
 */
import { describe, expect, test } from 'vitest';
import { type File, type OpenMode, StorageError } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { bytesOf, CLUSTER_ID, ManualTimers, nextEntries, openLog } from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';
import { holdCalls } from './support/hold-calls.ts';

const SMALL = { payloadBytes: 100 };

/** Tracks open files. */
class HandleDisk extends WrappedDisk {
  /** Paths of open files, once for each handle. */
  readonly handles: string[] = [];
  /** Calls through a handle that was closed before they ended. */
  readonly late: string[] = [];

  override async open(path: string, mode: OpenMode): Promise<File> {
    const file = await super.open(path, mode);
    this.handles.push(path);
    return new Handle(file, path, this);
  }

  openOf(suffix: string): number {
    return this.handles.filter((path) => path.endsWith(suffix)).length;
  }
}

class Handle extends WrappedFile {
  readonly #path: string;
  readonly #disk: HandleDisk;
  #isClosed = false;

  constructor(below: File, path: string, disk: HandleDisk) {
    super(below);
    this.#path = path;
    this.#disk = disk;
  }

  override setBytes(bytes: number): Promise<void> {
    return this.#during('setBytes', super.setBytes(bytes));
  }

  override write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#during('write', super.write(position, chunks));
  }

  override writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#during('writeDurable', super.writeDurable(position, chunks));
  }

  override close(): Promise<void> {
    if (this.#isClosed) this.#disk.late.push(`close of ${this.#path}`);
    this.#isClosed = true;
    this.#disk.handles.splice(this.#disk.handles.indexOf(this.#path), 1);
    return super.close();
  }

  async #during(what: string, call: Promise<void>): Promise<void> {
    try {
      await call;
    } finally {
      if (this.#isClosed) this.#disk.late.push(`${what} of ${this.#path}`);
    }
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

describe('the files of a log', () => {
  test('are closed after a write that is repeated on a full disk', async () => {
    const model = new ModelDisk();
    const disk = new HandleDisk(model);
    const full: unknown[] = [];
    const { log, timers } = await openLog(disk, {
      segmentBytes: 1024 * 1024,
      onFull: (cause) => full.push(cause),
    });
    log.append(nextEntries(log, [SMALL]));
    await log.flush();
    model.capacityBytes = model.usedBytes();
    log.append(nextEntries(log, [{ payloadBytes: 100_000 }]));
    log.flush().catch(() => undefined);
    await model.until(() => full.length > 0 && timers.pending > 0);
    model.capacityBytes = Number.MAX_SAFE_INTEGER;
    const held = holdCalls(model, 'writeDurable', '.segment');
    timers.fire();
    await model.until(() => held.waiting > 0);
    const closing = log.close();
    for (let n = 0; n < 20; n++) await turn();
    held.release();
    await closing;
    for (let n = 0; n < 20; n++) await turn();
    expect(disk.late).toEqual([]);
    expect(disk.handles).toEqual([]);
  });

  test('of a roll that failed on a full disk are closed', async () => {
    let isFull = false;
    const model = new ModelDisk({
      onCall: ({ kind, path }) => (isFull && kind === 'write' && path.endsWith('1.segment') ? 'EDQUOT' : undefined),
    });
    const disk = new HandleDisk(model);
    const { log, timers } = await openLog(disk, { segmentBytes: 1024 * 1024 });
    log.append(nextEntries(log, [SMALL]));
    await log.flush();
    isFull = true;
    const rolling = log.roll();
    for (let n = 0; n < 5; n++) {
      await model.until(() => timers.pending > 0);
      timers.fire();
    }
    await model.until(() => timers.pending > 0);
    expect(disk.openOf('.segment')).toBe(1);
    isFull = false;
    timers.fire();
    await rolling;
    expect(disk.openOf('.segment')).toBe(1);
  });

  test('do not stay open after a trim because of a concurrent read', async () => {
    const model = new ModelDisk();
    const disk = new HandleDisk(model);
    const { log } = await openLog(disk, { segmentBytes: 1024 * 1024 });
    for (let n = 0; n < 2; n++) {
      log.append(nextEntries(log, [SMALL]));
      const { index, term } = await log.roll();
      const point = { nextOffset: 0, appendTimeMs: log.lastAppendTimeMs, chain: log.lastChain };
      await log.saveSnapshot({ index, term, ...point, state: new Uint8Array(10) });
    }
    const held = holdCalls(model, 'remove', '1.segment');
    const reading = holdCalls(model, 'read', '1.segment');
    // Reads the sparse index, and then the entries.
    const read = log.read(1, 1).catch((error: unknown) => error);
    await model.until(() => reading.waiting > 0);
    const trimming = log.trimPrefix(2);
    await model.until(() => held.waiting > 0);
    reading.release();
    for (let n = 0; n < 50; n++) await turn();
    held.release();
    await trimming;
    await read;
    await log.deleteUnlistedFiles();
    expect(disk.openOf('0001.segment')).toBe(0);
  });

  test('are closed once when a log is closed while its active segment is replaced by a rewritten one', async () => {
    const model = new ModelDisk();
    const first = await openLog(model);
    first.log.append(nextEntries(first.log, [SMALL, SMALL]));
    await first.log.flush();
    const whole = await first.log.read(1, 1000);
    await first.directory.close();
    const [segment] = model.files().filter((path) => path.endsWith('.segment'));
    model.damage(segment!, (bytes) => bytes.map((byte, at) => (at === 4096 + 96 + 150 ? byte ^ 1 : byte)));
    const disk = new HandleDisk(model);
    const { log, directory } = await openLog(disk);
    expect(log.damage.length).toBe(1);
    const renamed = model.count('rename');
    const rewriting = log.rewrite(1, 1, {
      keep: ({ payload }) => payload,
      throttle: async () => undefined,
      supply: async (index) => whole[index - 1],
    });
    // First the manifest that reserves an id for the new segment, then the one that lists it.
    await model.until(() => model.count('rename') > renamed);
    const listing = holdCalls(model, 'rename', 'manifest.new');
    await model.until(() => listing.waiting > 0);
    // A term that does not fit on the full disk does not delay the close.
    const enter = model.enter.bind(model);
    model.enter = (kind, path, begin) =>
      kind === 'writeDurable' ? Promise.reject(new StorageError('FULL', 'no space')) : enter(kind, path, begin);
    const voting = log.saveHardState({ term: 7, votedFor: 'n2' }).catch((error: unknown) => error);
    for (let n = 0; n < 20; n++) await turn();
    const closing = log.close();
    await expect(rewriting).rejects.toMatchObject({ code: 'CLOSED' });
    listing.release();
    await closing;
    await voting;
    await directory.close();
    expect([disk.late, disk.handles]).toEqual([[], []]);
  });

  test('are closed after a read that ends later than the data directory', async () => {
    const model = new ModelDisk();
    const first = await openLog(model);
    first.log.append(nextEntries(first.log, [SMALL]));
    await first.log.roll();
    await first.directory.close();
    const disk = new HandleDisk(model);
    const { log, directory } = await openLog(disk);
    const reading = holdCalls(model, 'read', '1.segment');
    const read = log.read(1, 1);
    await model.until(() => reading.waiting > 0);
    await directory.close();
    reading.release();
    await read;
    expect(disk.handles).toEqual([]);
  });

  test('are not used for the next log after a read during the replacement', async () => {
    const model = new ModelDisk();
    const first = await openLog(model);
    first.log.append(nextEntries(first.log, [{ seed: 'lost' }]));
    await first.log.roll();
    await first.directory.close();
    const { log, directory } = await openLog(model);
    const reading = holdCalls(model, 'read', '1.segment');
    // Reads the sparse index, and then opens the file for the entries.
    const read = log.read(1, 1);
    await model.until(() => reading.waiting > 0);
    await log.close();
    reading.release();
    await read;
    await directory.mark(1, { id: '01'.repeat(16), reason: 'of no use' });
    await directory.setAside(1);
    const options = { timers: new ManualTimers(), clusterId: CLUSTER_ID, onFlushed: () => undefined };
    const next = await directory.openLog(1, options);
    next.append(nextEntries(next, [{ seed: 'next' }]));
    await next.flush();
    expect((await next.read(1, 1))[0]!.payload).toEqual(bytesOf('next', 100));
  });
});
