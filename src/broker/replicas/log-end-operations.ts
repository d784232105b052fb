/**
 * Lists and accepts the ends of this node's logs. Neither operation is forwarded or needs the catalog, which may be the
 * log in question.
 *
 * Accepting forks the partition. Term and vote survive the loss, so every later entry has a higher term than the lost
 * ones, and readers recognize the fork by that.
 */

import { CATALOG_GROUP } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';
import { entriesIn, type FoundEnd, isOutOfHandles, isStorageError, UnacceptedLoss } from '../../partition/index.ts';
import { type FieldsOf, type LogEndInfo, type LogEndList, LogError } from '../../protocol/index.ts';

export interface LogEndParts {
  onCatalogOpened(): void;
  /** Raises the cluster's floor of fencing tokens, if the catalog has a leader. */
  raiseTokenFloor(): Promise<void>;
}

export class LogEndOperations {
  readonly #context: NodeContext;
  readonly #parts: LogEndParts;

  constructor(context: NodeContext, parts: LogEndParts) {
    this.#context = context;
    this.#parts = parts;
  }

  list(): LogEndList {
    const { nodeId, host } = this.#context;
    const logs: LogEndInfo[] = [];
    for (const groupId of host.broken) {
      const error = host.breakage(groupId);
      if (error instanceof UnacceptedLoss) logs.push(this.#describe(groupId, 'stopped', error.end));
    }
    for (const { groupId, rejoining } of host.open()) {
      if (host.logEnds.waitsFor(groupId, nodeId) && rejoining.isInDoubt)
        logs.push(this.#describe(groupId, 'waiting', rejoining.foundEnd));
      else if (rejoining.isUnrestored) logs.push(this.#describe(groupId, 'continued', rejoining.foundEnd));
    }
    return { node: nodeId, logs: logs.sort((a, b) => a.log - b.log) };
  }

  /** @param isOwner The caller has shown the token of the data directory. */
  async accept({ node, log, lostEntries }: FieldsOf<'acceptLogEnd'>, isOwner: boolean): Promise<object> {
    const { nodeId, host, env } = this.#context;
    if (node !== nodeId)
      throw new LogError('INVALID', `This is node "${nodeId}": send the request to the node that has the log.`);
    if (log === CATALOG_GROUP && !isOwner) {
      const why = 'The catalog may have lost revocations, so no user can accept its end';
      throw new LogError('INVALID', `${why}: run \`logdrive cluster accept-end --data-dir DIR\` on node "${nodeId}".`);
    }
    const end = this.list().logs.find((listed) => listed.log === log);
    if (end === undefined) throw new LogError('INVALID', `Log ${log} has no end to accept on node "${nodeId}".`);
    if (log === CATALOG_GROUP && end.state === 'stopped' && end.lastIndex === 0)
      throw new LogError('INVALID', 'Nothing is left of the catalog: restore a backup into a new data directory.');
    if (end.lostEntries !== lostEntries) {
      const what = `Log ${log} has lost ${end.lostEntries} entries, not ${lostEntries}: list the log ends again.`;
      throw new LogError('VERSION_CONFLICT', what);
    }
    // The next leader may be a replica that never had the lost entries, and so knows of no loss.
    if (log !== CATALOG_GROUP && end.state === 'waiting') await this.#parts.raiseTokenFloor();
    try {
      await host.acceptEnd(log);
    } catch (cause) {
      if (!isStorageError(cause)) throw cause;
      const what = `Accepting the end of log ${log} failed: ${cause.message}.`;
      const code = cause.code === 'FULL' ? 'STORAGE_FULL' : 'STORAGE_CORRUPT';
      throw new LogError(isOutOfHandles(cause) ? 'OVERLOADED' : code, what, { cause, outcome: 'unknown' });
    }
    const { state, nextOffset } = end;
    env.logger.warn({ group: log, lostEntries, nextOffset }, 'an administrator has accepted the end of a log');
    if (log === CATALOG_GROUP && state === 'stopped') this.#parts.onCatalogOpened();
    return { node, log, lostEntries };
  }

  #describe(log: number, state: LogEndInfo['state'], end: FoundEnd): LogEndInfo {
    const { nodeId, host, peers } = this.#context;
    const { lastIndex, lastTerm, nextOffset, voters, loss } = end;
    const topic = host.catalog.topicOfGroup(log)?.name;
    const place = topic === undefined ? {} : { topic, partition: host.catalog.partitionOf(log)!.partition };
    const absent = voters.filter((voter) => voter !== nodeId && !peers.isUp(voter));
    const lostEntries = loss === undefined ? 0 : entriesIn(loss);
    return { log, ...place, state, lostEntries, lastIndex, lastTerm, nextOffset, voters, absent };
  }
}
