/**
 * A node that has removed the log of a group creates another one only with a marker. Its votes and acks are forgotten
 * with the log, so a new empty one would otherwise vote as if it had promised nothing.
 */
import { CATALOG_GROUP } from '../../../src/machines/catalog/catalog.ts';
import { type Invariant, Violation } from './view.ts';

export function removedLogsStayRemoved(): Invariant {
  /** Removed logs as "node/group". */
  const removed = new Set<string>();
  return {
    // Recorded when the removal is durable: a power cut before that may bring the log back.
    removed(node, groupId) {
      // A node that has not joined yet may remove an unfinished catalog and create it again.
      if (groupId !== CATALOG_GROUP) removed.add(`${node}/${groupId}`);
    },
    coreCreated({ id }, { node, observed: { log } }, { isRejoining }) {
      const isEmpty = log.lastIndex === 0 && log.hardState.term === 0;
      if (isEmpty && !isRejoining && removed.has(`${node}/${id}`))
        throw new Violation(`group ${id}: ${node} creates a log again that it has removed, without a marker`);
    },
  };
}
