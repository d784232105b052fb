/** Reads the state of features from a backup of any version, as items for importState(). */

import { inOrder } from '../copy/concurrently.ts';
import { DELAYED, delayedItem, itemsOfSummary, type StateItem } from '../state/index.ts';
import { type Block, contentHashOf, type Piece } from './format.ts';
import { BackupError, type BlockSource, type WholeBackup } from './reader.ts';

const PIECES_AHEAD = 15;

/** @param topics The topics whose items are read, by default all. SCHEDULES_TOPIC stands for the schedules. */
export async function* savedItems(
  file: BlockSource,
  { plan, end, check }: WholeBackup,
  topics?: ReadonlySet<string>,
): AsyncGenerator<StateItem> {
  const isWanted = (topic: string): boolean => topics?.has(topic) ?? true;
  if (end.index !== undefined) {
    const roots = end.index.state.flatMap(([topic, pieces]) => (isWanted(topic) ? pieces : []));
    for await (const block of inOrder(await expandLists(file, roots), PIECES_AHEAD, (piece) =>
      readPiece(file, piece),
    )) {
      if (block.kind === 'state') yield* block.state.items;
    }
    return;
  }
  // A repeated export lacks the delayed records that were delivered since the first one. Without a majority the saved
  // records may lack them too, so the first export still counts for them.
  const keepsDelayed = end.withoutMajority === true;
  // The two exports overlap, and so do the blocks of a resumed backup of version 4.
  const seen = new Set<string>();
  const isNew = ({ topic, key }: StateItem): boolean => seen.size < seen.add(`${topic}/${key}`).size;
  for (const [at, topic] of plan.topics.entries()) {
    if (end.deleted?.includes(at) === true || !isWanted(topic.name)) continue;
    // The plan has `retention.settled` even if queues are missing, whose records it would then remove.
    const summary = plan.lacking?.includes(topic.name) === true ? {} : topic;
    if (check.stateStartOf(topic.name) === undefined) yield* itemsOfSummary(topic.name, summary);
    else if (!keepsDelayed) continue;
    for (const location of check.laterOf(at).locations) {
      const { block } = await file.read(location);
      if (block.kind === 'later') yield* block.later.rows.map((row) => delayedItem(topic.name, row)).filter(isNew);
    }
  }
  for (const location of check.stateLocations) {
    const { block } = await file.read(location);
    if (block.kind !== 'state') continue;
    const { items, exportedAt } = block.state;
    yield* items.filter((item) => {
      if (!isWanted(item.topic)) return false;
      const isCurrent = check.isCurrentState(item.topic, location.number, exportedAt);
      const mayOverlap = keepsDelayed && item.feature === DELAYED && check.stateStartOf(item.topic) !== undefined;
      return mayOverlap ? (isCurrent || exportedAt === undefined) && isNew(item) : isCurrent;
    });
  }
}

/** Replaces each list with the pieces that it names. @throws BackupError */
export async function expandLists(file: BlockSource, pieces: readonly Piece[]): Promise<readonly Piece[]> {
  const expand = async (piece: Piece): Promise<readonly Piece[]> => {
    const block = piece.kind === 'list' ? await readPiece(file, piece) : undefined;
    return block?.kind === 'list' ? block.list : [piece];
  };
  const expanded: (readonly Piece[])[] = [];
  for await (const some of inOrder(pieces, PIECES_AHEAD, expand)) expanded.push(some);
  return expanded.flat();
}

async function readPiece(file: BlockSource, piece: Piece): Promise<Block> {
  const { block } = await file.read(piece);
  if (block.kind === piece.kind && contentHashOf(block) === piece.sha256) return block;
  throw new BackupError(piece.file, piece.position, 'this is not the state that was saved');
}
