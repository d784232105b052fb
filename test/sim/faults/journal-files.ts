/** Reads the journal of a machine without a disk call. */
import { type JournalBlock, type JournalRecord, journalName } from '../../../storage/index.ts';
import { decodeBlocks } from '../../../storage/journal/block.ts';
import { decodeIdentity, IDENTITY_NAME } from '../../../storage/log/identity.ts';
import { DATA_PATH, type SimNode } from '../world/cluster.ts';

export interface JournalFile {
  readonly path: string;
  readonly seed: number;
}

/** The files that the identity lists and the disk has, oldest first. */
export function journalFiles({ disk }: SimNode): JournalFile[] {
  const [paths, identity] = [disk.files(), `${DATA_PATH}/${IDENTITY_NAME}`];
  if (!paths.includes(identity)) return [];
  return (decodeIdentity(disk.peek(identity), identity)?.identity.journal ?? [])
    .map(({ generation, seed }) => ({ path: `${DATA_PATH}/${journalName(generation)}`, seed }))
    .filter(({ path }) => paths.includes(path));
}

export function blocksOf({ disk }: SimNode, { path, seed }: JournalFile): JournalBlock[] {
  return decodeBlocks(disk.peek(path), seed);
}

export function recordsOf(blocks: readonly JournalBlock[]): JournalRecord[] {
  return blocks.flatMap(({ records }) => records);
}

/** The index that a segment reaches by replay if its frames end at `index`. */
export function replayedIndex(node: SimNode, groupId: number, segmentId: number, index: number): number {
  return recordsOf(journalFiles(node).flatMap((file) => blocksOf(node, file)))
    .filter((record) => record.groupId === groupId && record.segmentId === segmentId)
    .flatMap(({ entries }) => entries)
    .reduce((last, { header }) => (header.index === last + 1 ? header.index : last), index);
}
