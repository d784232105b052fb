/**
 * Often only the store has the term of an evicted record. While the store is away, a reader of the first record on the
 * disk continues without its check for a fork, unless anything else suggests one. Such a reader misses a fork only if
 * the loss has started no timeline, and the records that replace the lost ones were evicted exactly up to its position.
 */
import type { Logger } from '../base/env.ts';
import type { Replica, Unreadable } from '../partition/index.ts';
import { mayHaveLoss } from '../protocol/index.ts';
import type { Route } from './routes.ts';

interface ReadSource {
  readonly route: Route;
  readonly partition: Replica;
}

/** Whether a term is unknown only because the store is away, in a topic without an accepted loss. */
export function isUndecided({ route }: ReadSource, { isStoreAway }: Unreadable): boolean {
  return isStoreAway === true && !mayHaveLoss(route.topic);
}

/** Lets a reader whose check is undecided continue at an offset, unless that offset needs the store too. */
export function admitUnchecked({ route, partition }: ReadSource, offset: number, logger: Logger): boolean {
  if (partition.reads.termAfterArchived(offset) !== undefined) return false;
  const where = { topic: route.topic.name, partition: route.partition.partition, offset };
  logger.warn(where, 'a reader continues without its check for a fork, because the archive cannot be read');
  return true;
}
