/**
 * Delays the move of a partition with archived streams until the new replica has built its stream index. Otherwise a
 * series of moves could leave only replicas that refuse appends. A node that is down is replaced at once, because the
 * partition needs the vote.
 */
import { onLogError } from '../base/background.ts';
import { ask, type Gossip } from '../cluster/index.ts';
import type { CatalogPartition } from '../machines/index.ts';
import type { Partition } from '../partition/index.ts';
import type { NodeContext } from './context.ts';

export interface IndexWaitsParts extends Pick<NodeContext, 'nodeId' | 'env' | 'peers'> {
  readonly gossip: Pick<Gossip, 'about'>;
}

interface Wait {
  readonly moveId: number | undefined;
  /** How far the new replica has read the archive. Undefined once its index is complete. */
  indexedTo: number | undefined;
  dueMs: number;
}

const PERIOD_MS = 500;
const CALL_TIMEOUT_MS = 2_000;

export class IndexWaits {
  readonly #parts: IndexWaitsParts;
  readonly #waits = new WeakMap<Partition, Wait>();

  constructor(parts: IndexWaitsParts) {
    this.#parts = parts;
  }

  /** Leader: how far the new replica has read the archive. Undefined if the move need not wait for that. */
  progressOf(
    partition: Partition,
    { id: moveId, from, to }: NonNullable<CatalogPartition['move']>,
  ): number | undefined {
    const { nodeId, env, peers } = this.#parts;
    if (partition.streams === undefined || partition.archive.count === 0) return undefined;
    if (to === undefined || from === undefined || !(from === nodeId || peers.isUp(from))) return undefined;
    if (!partition.membership.current.learners.includes(to)) return undefined;
    const known = this.#waits.get(partition);
    const wait = known !== undefined && known.moveId === moveId ? known : { moveId, indexedTo: 0, dueMs: 0 };
    this.#waits.set(partition, wait);
    if (wait.indexedTo !== undefined && env.clock.monotonicMs() >= wait.dueMs) void this.#ask(partition, to, wait);
    return wait.indexedTo;
  }

  async #ask({ groupId, archive }: Partition, node: string, wait: Wait): Promise<void> {
    const { env, peers, gossip } = this.#parts;
    wait.dueMs = Number.POSITIVE_INFINITY;
    const answer = await ask(peers, node, 'status', gossip.about([groupId]), { timeoutMs: CALL_TIMEOUT_MS }).catch(
      onLogError((err) => env.logger.debug({ group: groupId, err }, 'a new replica did not report its stream index')),
    );
    const status = answer?.head.groups[0];
    // Before its snapshot arrives, the replica has the complete index of an empty log.
    if (status !== undefined && status.tail >= archive.localOffset) wait.indexedTo = status.indexedTo;
    wait.dueMs = env.clock.monotonicMs() + PERIOD_MS;
  }
}
