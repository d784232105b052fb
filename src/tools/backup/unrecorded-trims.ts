/**
 * Versions before 0.4.0 wrote no trim blocks. In their partial files, a trim looks like a gap of compaction or erasing,
 * so the records before it would be restored with a hole. Only the source can tell the two apart.
 */
import type { BackupWriter } from './writer.ts';

/** The end of the last gap between the saved blocks of a partition, if it may come from a trim that is not recorded. */
export function unexplainedGapEnd({ plan, check }: BackupWriter, topic: number, partition: number): number | undefined {
  const { skippedTo = 0 } = check.progressOf(topic, partition) ?? {};
  return plan.recordsTrims !== true && skippedTo > check.trimOf(topic, partition) ? skippedTo : undefined;
}

/** Writes a trim block for the part of such a gap that the source has trimmed. */
export async function recordTrim(
  writer: BackupWriter,
  topic: number,
  partition: number,
  earliestNow: () => Promise<number>,
): Promise<void> {
  const gapEnd = unexplainedGapEnd(writer, topic, partition);
  if (gapEnd === undefined) return;
  const earliest = Math.min(gapEnd, await earliestNow());
  if (earliest <= writer.check.trimOf(topic, partition)) return;
  await writer.write({ kind: 'trim', trim: { topic, partition, earliest } });
}
