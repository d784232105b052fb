import type { Context } from '../broker/feature.ts';
import { Groups } from '../features/groups/index.ts';
import { Queues } from '../features/queues/index.ts';
import type { Streams } from '../features/streams/index.ts';

export type { GroupLag } from '../features/groups/index.ts';
export type { TakeResult } from '../features/queues/index.ts';
export type { Groups, Queues };

export function createQueues(context: Context, streams: Streams): Queues {
  return new Queues(context, streams);
}

export function createGroups(context: Context): Groups {
  return new Groups(context);
}
