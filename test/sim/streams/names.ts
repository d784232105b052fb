/** The topic with streams, and its streams. */
import { partitionOfKey } from '../../../src/protocol/index.ts';

export const CHATS_TOPIC = 'chats';
export const CHATS_PARTITIONS = 2;
export const NAMES = ['s0', 's1', 's2', 's3', 's4', 's5'] as const;

export function partitionOf(stream: string): number {
  return partitionOfKey(Buffer.from(stream), CHATS_PARTITIONS);
}
