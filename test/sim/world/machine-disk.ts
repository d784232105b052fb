/**
 * The disk of one machine as its current process sees it. The model disk below (test/support) forgets what was not
 * flushed. This class adds the duration of calls and their faults: errors, ignored flushes, partial writes, and calls
 * that never return. Results reach the process as events, so a paused process gets them later and a dead one never.
 * A write on the main thread pauses the process until it returns.
 */
import assert from 'node:assert/strict';
import { basename, dirname } from 'node:path/posix';
import { type File, type OpenMode, StorageError, type WriteThread } from '../../../storage/index.ts';
import { decodeManifest, MANIFEST_NAME } from '../../../storage/log/manifest.ts';
import { segmentIdOf } from '../../../storage/log/stored-segment.ts';
import type { ModelDisk } from '../../support/model-disk.ts';
import { WrappedDisk, WrappedFile } from '../../support/wrapped-disk.ts';
import type { SimProcess } from './process.ts';

export type DurableCall = 'write' | 'flush' | 'sync';

/**
 * The result of a durable call. 'short': some of the bytes are written, then the call fails. 'EIO': all of them reach
 * the cache. 'dropped': none, as when the system gives up on pages that it could not write. 'lie': the call reports
 * success and does nothing.
 */
export type DurableResult = 'done' | 'torn' | 'EIO' | 'dropped' | 'short' | 'lie' | 'never';

/** A pause that outlasts every run. */
const FOREVER_MS = 1e9;

export interface DiskFaults {
  /** Duration of the next durable call, ms. @param bytes The size of the entries that it writes. */
  durableMs(bytes?: number): number;
  /** Duration of the next read, ms; 0: it returns at once. */
  readMs(): number;
  /** Duration of the deletion of a segment, ms; 0: it returns at once. */
  readonly deletionMs: number;
  resultOf(call: DurableCall, path: string): DurableResult;
  /** Counts a write on the main thread. */
  blocked(result: DurableResult): void;
}

export class MachineDisk extends WrappedDisk {
  readonly #model: ModelDisk;
  readonly #process: SimProcess;
  readonly #faults: DiskFaults;

  constructor(disk: ModelDisk, process: SimProcess, faults: DiskFaults) {
    super(disk);
    this.#model = disk;
    this.#process = process;
    this.#faults = faults;
    if (disk.openFiles !== undefined) disk.openFiles.after = (ms) => this.#after(ms);
  }

  override async open(path: string, mode: OpenMode): Promise<File> {
    return new MachineFile(await super.open(path, mode), path, this);
  }

  override remove(path: string): Promise<void> {
    assert(!isListedSegment(this.#model, path), `${path} is deleted while its manifest lists it`);
    const ms = path.endsWith('.segment') ? this.#faults.deletionMs : 0;
    return ms > 0 ? this.#after(ms).then(() => super.remove(path)) : super.remove(path);
  }

  override async syncDirectory(path: string): Promise<void> {
    const result = this.#faults.resultOf('sync', path);
    await this.takesMs(this.#faults.durableMs(), path, result);
    if (result !== 'lie') await super.syncDirectory(path);
  }

  read(file: File, position: number, into: Uint8Array): Promise<number> {
    const ms = this.#faults.readMs();
    return ms > 0 ? this.#after(ms).then(() => file.read(position, into)) : file.read(position, into);
  }

  async writeDurable(
    file: File,
    path: string,
    position: number,
    chunks: readonly Uint8Array[],
    thread?: WriteThread,
  ): Promise<void> {
    const result = this.#faults.resultOf('write', path);
    if (result === 'torn' || result === 'EIO' || result === 'lie') await file.write(position, chunks);
    if (result === 'short') {
      const bytes = Buffer.concat(chunks);
      await file.write(position, [bytes.subarray(0, bytes.length >> 1)]);
    }
    // Other files are not scaled down like the entries.
    const bytes = path.endsWith('.segment') && position > 0 ? chunks.reduce((sum, { length }) => sum + length, 0) : 0;
    const ms = this.#faults.durableMs(bytes);
    if (thread === 'main') {
      this.#faults.blocked(result);
      this.#process.pause(result === 'never' ? FOREVER_MS : ms);
    }
    await this.takesMs(ms, path, result);
    if (result !== 'lie') await file.writeDurable(position, chunks);
  }

  async flush(file: File, path: string): Promise<void> {
    const result = this.#faults.resultOf('flush', path);
    await this.takesMs(this.#faults.durableMs(), path, result);
    if (result !== 'lie') await file.flush();
  }

  async takesMs(ms: number, path: string, result: DurableResult): Promise<void> {
    if (result === 'never') await new Promise<never>(() => undefined);
    await this.#after(ms);
    if (result === 'EIO' || result === 'dropped' || result === 'short') throw ioError('write', path);
  }

  #after(ms: number): Promise<void> {
    return new Promise((resolve) => this.#process.in(ms, 'disk', resolve));
  }
}

class MachineFile extends WrappedFile {
  readonly #path: string;
  readonly #disk: MachineDisk;

  constructor(file: File, path: string, disk: MachineDisk) {
    super(file);
    this.#path = path;
    this.#disk = disk;
  }

  override read(position: number, into: Uint8Array): Promise<number> {
    return this.#disk.read(this.below, position, into);
  }

  override writeDurable(position: number, chunks: readonly Uint8Array[], thread?: WriteThread): Promise<void> {
    return this.#disk.writeDurable(this.below, this.#path, position, chunks, thread);
  }

  override flush(): Promise<void> {
    return this.#disk.flush(this.below, this.#path);
  }
}

/** Peers would repair such a segment after a crash, so no other oracle notices its loss. */
function isListedSegment(disk: ModelDisk, path: string): boolean {
  const manifestPath = `${dirname(path)}/${MANIFEST_NAME}`;
  if (!/\/\d+\/\d+\.segment$/.test(path) || !disk.files().includes(manifestPath)) return false;
  const manifest = decodeManifest(disk.peek(manifestPath), manifestPath)?.manifest;
  const listed = manifest === undefined ? [] : [...manifest.sealed, manifest.active];
  return listed.some(({ segmentId }) => segmentId === segmentIdOf(basename(path)));
}

function ioError(action: string, file: string): StorageError {
  const cause = Object.assign(new Error('EIO'), { code: 'EIO' });
  return new StorageError('IO', `${action} failed: EIO`, { file, cause });
}
