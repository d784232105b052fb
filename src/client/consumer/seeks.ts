/** The arguments of seek(), as starts of readers. */
import { cursorIn, LogError } from '../../protocol/index.ts';
import { type Cursor, checkedCount, type StartAt, wireStartAt } from '../connection/start-at.ts';
import type { ReaderStart } from './partition-reader.ts';

export interface Seek {
  readonly start: ReaderStart;
  /** Undefined for all partitions. */
  readonly partition: number | undefined;
}

/** A cursor gives one seek for each of its partitions, and none for those that it omits. @throws LogError INVALID */
export function seeksOf(at: StartAt | Cursor, partition: number | undefined): readonly Seek[] {
  if (partition !== undefined) checkedCount(partition, 'A partition');
  const parts = cursorIn(at);
  if (parts === undefined) return [{ start: wireStartAt(at as StartAt), partition }];
  if (partition !== undefined && !parts.has(partition)) {
    throw new LogError('INVALID', `The cursor has no position in partition ${partition}.`, { details: { partition } });
  }
  return [...parts]
    .filter(([each]) => each === (partition ?? each))
    .map(([each, part]) => ({ start: { kind: 'offset', ...part }, partition: each }));
}
