/** The name of an object: `g<group>-t<topic id>-<first offset>-<next offset>-<generation>-<id>.records`. */
import type { Offset } from '../types.ts';

export const ID_BYTES = 8;
const NAME = /^g(\d{10})-t(\d+)-(\d{16})-(\d{16})-(\d+)-([0-9a-f]{16})\.records$/;

export interface ObjectKey {
  readonly firstOffset: Offset;
  readonly nextOffset: Offset;
  /** How often these offsets were stored before. */
  readonly generation: number;
  /** Random, so that no name is ever used for two uploads. */
  readonly id: string;
}

/** Both ids, because a catalog that has lost entries may assign either one again. */
export interface ObjectOwner {
  readonly groupId: number;
  readonly topicId: number;
}

export function nameOf({ groupId, topicId }: ObjectOwner, key: ObjectKey): string {
  const [first, next] = [key.firstOffset, key.nextOffset].map((offset) => String(offset).padStart(16, '0'));
  return `g${String(groupId).padStart(10, '0')}-t${topicId}-${first}-${next}-${key.generation}-${key.id}.records`;
}

/** Returns undefined for the name of anything else. */
export function parseName(name: string): (ObjectOwner & ObjectKey) | undefined {
  const [, group, topic, first, next, generation, id] = NAME.exec(name) ?? [];
  if (id === undefined) return undefined;
  const owner = { groupId: Number(group), topicId: Number(topic) };
  return { ...owner, firstOffset: Number(first), nextOffset: Number(next), generation: Number(generation), id };
}
