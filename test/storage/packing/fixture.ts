/** A log with compressible entries, for the tests of packing. */
import { expect } from 'vitest';
import { type Disk, encodeEntry, type Log, type LogEntry } from '../../../storage/index.ts';
import { withSegment } from '../../../storage/log/open-segment.ts';
import { segmentPath } from '../../../storage/log/stored-segment.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { asBatch, CLUSTER_ID, DATA_PATH, type Opened, openLog, readAll } from '../../support/storage-fixture.ts';

export const LOG_PATH: string = `${DATA_PATH}/logs/0000000001`;
export const FIRST: string = segmentPath(LOG_PATH, 1);
export const SECOND: string = segmentPath(LOG_PATH, 2);
export const UNTHROTTLED = async (): Promise<void> => undefined;

export async function open(disk: Disk, options: Parameters<typeof openLog>[1] = {}): Promise<Opened> {
  const opened = await openLog(disk, { segmentBytes: 4 * 1024 * 1024, ...options });
  await opened.directory.setClusterId(CLUSTER_ID);
  return opened;
}

/** Appends one batch in a frame of its own. Its payload is repeated text, unless it is given. */
export async function appendBatch(log: Log, payload: number | Uint8Array): Promise<LogEntry> {
  const index = log.lastIndex + 1;
  const bytes = typeof payload === 'number' ? Buffer.alloc(payload, `record ${index} of the log. `) : payload;
  const place = { groupId: log.groupId, index, term: 1, baseOffset: log.nextOffset, appendTimeMs: 1_000 + 7 * index };
  const producer = { id: 'ab'.repeat(16), epoch: 0, sequence: log.nextOffset };
  const entry = encodeEntry(
    { ...place, kind: 'batch', recordCount: 2, producer, payload: asBatch(bytes) },
    log.lastChain,
  );
  log.append([entry]);
  await log.flush();
  return entry;
}

/** Appends and commits entries of these sizes, and seals their segment. */
export async function appendSegment(log: Log, payloads: readonly (number | Uint8Array)[]): Promise<void> {
  for (const payload of payloads) await appendBatch(log, payload);
  await log.roll();
  log.setCommitHint(log.lastIndex);
}

export interface Prepared {
  /** Closed and durable. */
  readonly disk: ModelDisk;
  readonly entries: readonly LogEntry[];
  /** The first segment before packing. */
  readonly plain: Uint8Array;
}

/** Entries 1 to 12 in a segment of three blocks, 13 and 14 in a small one, and 15 in the active one. */
export async function prepare(form: 'plain' | 'packed'): Promise<Prepared> {
  const disk = new ModelDisk();
  const { log, directory } = await open(disk);
  await log.saveHardState({ term: 1, votedFor: undefined });
  await appendSegment(log, [100, 30_000, 200, 35_000, 100, 100, 40_000, 300, 25_000, 100, 50_000, 100]);
  await appendSegment(log, [500, 900]);
  await appendBatch(log, 100);
  const [entries, plain] = [await readAll(log), disk.peek(FIRST)];
  if (form === 'packed') for (const index of [1, 13]) expect(await log.pack(index, UNTHROTTLED)).toBeDefined();
  await directory.close();
  return { disk, entries, plain };
}

export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

/** Expects that the log begins with exactly these entries, and lists no damage. */
export async function expectEntries(log: Log, entries: readonly LogEntry[], story = ''): Promise<void> {
  const bytesOf = (some: readonly LogEntry[]): Buffer =>
    Buffer.concat(some.flatMap((one) => [one.headerBytes, one.payload]));
  const found = (await readAll(log, 100_000)).slice(0, entries.length);
  expect(isSameBytes(bytesOf(found), bytesOf(entries)), story).toBe(true);
  expect(log.damage, story).toEqual([]);
}

/** The whole segment as its readers see it. */
export function readSegment(disk: Disk, path: string): Promise<Uint8Array> {
  return withSegment(disk, path, async (file) => {
    const bytes = new Uint8Array(await file.bytes());
    return bytes.subarray(0, await file.read(0, bytes));
  });
}

export function isPacked(disk: ModelDisk, path: string): boolean {
  return disk.peek(path)[8] === 2;
}

export function temporaryFiles(disk: ModelDisk): string[] {
  return disk.files().filter((path) => path.endsWith('.segment.new'));
}

export function flipBit(disk: ModelDisk, path: string, position: number): void {
  disk.damage(path, (bytes) => {
    bytes[position < 0 ? bytes.length + position : position]! ^= 1 << (Math.abs(position) % 8);
    return bytes;
  });
}
