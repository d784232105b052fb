/**
 * Verifies every byte of the files that a recovery point needs, and presents them as one backup: the plan and the state
 * of the last file, with the batches of all. Memory holds a few windows of files, and the position of each block.
 */
import { createHash, type Hash } from 'node:crypto';
import { inOrder } from '../../copy/concurrently.ts';
import { BLOCK_HEADER_BYTES, type Block, decodeBlock } from '../format.ts';
import {
  BackupError,
  BackupFile,
  type BackupSource,
  type BatchesLocation,
  type BlockLocation,
  type ReadableFile,
  type WholeBackup,
} from '../reader.ts';
import { type Store, StoreError } from '../store.ts';
import type { Report } from '../summary.ts';
import { fileProblem, type Listing, manifestIn, numbersIn } from './listing.ts';
import { manifestName, type Point, RepositoryError } from './manifest.ts';
import { hasPoint, type PointManifest } from './points.ts';

const WINDOW_BYTES = 4 * 1024 * 1024;
const READS_AHEAD = 7;
const PROBLEMS_SHOWN_MAX = 20;

interface VerifiedFile {
  readonly point: Point;
  readonly backup: WholeBackup;
}

/** The blocks of each partition, by topic id and partition. */
type Blocks = ReadonlyMap<string, BatchesLocation[]>;

/** @throws RepositoryError that names the files that are missing or damaged. */
export async function verifyChain(
  store: Store,
  listing: Listing,
  { number: last, point }: PointManifest,
  report: Pick<Report, 'progress'>,
): Promise<BackupSource> {
  const problems: string[] = [];
  let blocks: Blocks = new Map();
  let previous: VerifiedFile | undefined;
  const verify = (number: number) => verifyFile(store, listing, number);
  for await (const file of inOrder(numbersIn(point.chain.number, last), READS_AHEAD, verify)) {
    if (typeof file === 'string') problems.push(file);
    if (typeof file === 'string' || problems.length > 0) continue;
    report.progress(`verified ${file.point.file}`);
    if (file.backup.check.parent?.sha256 !== previous?.point.sha256) {
      problems.push(`${store.location}${file.point.file} does not continue the file before it`);
    } else [blocks, previous] = [continued(blocks, file), file];
  }
  if (problems.length > 0) {
    const more = problems.length > PROBLEMS_SHOWN_MAX ? [`and ${problems.length - PROBLEMS_SHOWN_MAX} more`] : [];
    const lines = [`recovery point ${last} cannot be restored:`, ...problems.slice(0, PROBLEMS_SHOWN_MAX), ...more];
    throw new RepositoryError(lines.join('\n  '));
  }
  const { backup } = previous!;
  return {
    path: `${store.location}${point.file}`,
    backup,
    readsAhead: READS_AHEAD,
    read: async (location) => ({ block: await readBlock(store, location.file ?? point.file, location) }),
    verify: () => Promise.resolve(),
    blocksOf(topic, partition) {
      const { earliest, tail } = backup.end.topics[topic]![partition]!;
      const all = blocks.get(`${backup.plan.topics[topic]!.id}/${partition}`) ?? [];
      // What retention has removed since the full backup is not loaded.
      const locations = all.filter(({ nextOffset }) => nextOffset > earliest);
      const firstOffset = locations.reduce((first, location) => Math.min(first, location.firstOffset), tail);
      return { locations, firstOffset, gapEnd: 0 };
    },
  };
}

/** Adds the blocks of a file to those that it inherits. It reuses the arrays of `before`. */
function continued(before: Blocks, { point, backup: { plan, check } }: VerifiedFile): Blocks {
  const inherited = new Set(check.parent?.partitions.map(({ topic, partition }) => `${topic}/${partition}`));
  const blocks = new Map<string, BatchesLocation[]>();
  for (const [topic, { id, partitions }] of plan.topics.entries()) {
    for (const partition of partitions.keys()) {
      const locations = inherited.has(`${topic}/${partition}`) ? before.get(`${id}/${partition}`)! : [];
      for (const own of check.progressOf(topic, partition)?.locations ?? [])
        locations.push({ ...own, file: point.file });
      blocks.set(`${id}/${partition}`, locations);
    }
  }
  return blocks;
}

/** @returns a sentence that names the manifest or its data file, if that is missing or damaged. */
async function verifyFile(store: Store, listing: Listing, number: number): Promise<VerifiedFile | string> {
  const manifest = await manifestIn(store, listing, number);
  if (typeof manifest === 'string') return manifest;
  if (!hasPoint(manifest)) return `${store.location}${manifestName(number)} does not belong to this chain`;
  const { point } = manifest;
  const problem = fileProblem(store, listing, point);
  if (problem !== undefined) return problem;
  const path = `${store.location}${point.file}`;
  const hash = createHash('sha256');
  try {
    const backup = await (await BackupFile.of(path, sequentialFile(store, point, hash))).verify();
    return hash.digest('hex') === point.sha256 ? { point, backup } : `${path} is not the file that was saved`;
  } catch (error) {
    if (error instanceof BackupError) return error.message;
    if (error instanceof StoreError && error.kind === 'missing') return `${path} is missing`;
    throw error;
  }
}

/** Serves consecutive reads from large requests, and adds all bytes to the hash. */
function sequentialFile(store: Store, { file, bytes: size }: Point, hash: Hash): ReadableFile {
  let window: Buffer = Buffer.alloc(0);
  let fetched = 0;
  return {
    size: async () => size,
    async read(_, bytes) {
      const parts: Buffer[] = [];
      for (let left = bytes; left > 0; left -= parts.at(-1)!.length) {
        if (window.length === 0 && fetched < size) {
          window = await store.read(file, fetched, Math.min(WINDOW_BYTES, size - fetched));
          hash.update(window);
          fetched += window.length;
        }
        if (window.length === 0) throw new BackupError(`${store.location}${file}`, fetched, 'the file ends early');
        parts.push(window.subarray(0, left));
        window = window.subarray(left);
      }
      return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
    },
    close: () => Promise.resolve(),
  };
}

/** Reads one block with one request. @throws BackupError if it is missing or damaged. */
export async function readBlock(store: Store, file: string, { position, number, end }: BlockLocation): Promise<Block> {
  const error = (what: string): BackupError => new BackupError(`${store.location}${file}`, position, what);
  const bytes = await store.read(file, position, end - position).catch((cause: unknown) => {
    const isMissing = cause instanceof StoreError && cause.kind === 'missing';
    throw isMissing ? error('the file has been removed; it may have expired under --keep') : cause;
  });
  if (bytes.length < end - position) throw error('the file ends in the middle of a block');
  const block = decodeBlock(bytes.subarray(0, BLOCK_HEADER_BYTES), bytes.subarray(BLOCK_HEADER_BYTES), number);
  if (typeof block === 'string') throw error(block);
  return block;
}
