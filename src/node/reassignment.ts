/**
 * Carries out the moves of replicas that the catalog lists. The memberships follow the catalog, one partition after the
 * other: the new replica is first a learner, then the membership changes, then the catalog is notified that the old
 * replica can be removed.
 *
 * Each partition's leader moves its own partition, and the catalog's leader the catalog. No progress is stored here:
 * every step follows from the catalog and the current membership. So the next leader continues where the previous one
 * stopped, and a step that is repeated changes nothing.
 *
 * Both the catalog and the leadership may be outdated, so they are confirmed before they are used. A leader whose
 * catalog is older than its election could bring back a replica that was already removed. A leader that was replaced
 * without knowing it could report that a node has no replica any more, when its successor has just given it one.
 */

import { Background } from '../base/background.ts';
import {
  CATALOG_GROUP,
  type CatalogCommand,
  type CatalogOutcome,
  isPlacedOn,
  replicasAfterMove,
} from '../machines/index.ts';
import { isJoint, isMember, type Membership, type Partition } from '../partition/index.ts';
import { LogError } from '../protocol/index.ts';
import type { NodeContext } from './context.ts';
import type { LeadershipTransfer } from './leadership-transfer.ts';
import type { ReadLevels } from './read-levels.ts';

export interface ReassignmentParts extends Pick<NodeContext, 'nodeId' | 'env' | 'host'> {
  readonly levels: Pick<ReadLevels, 'catchUpWithCatalog' | 'readIndexHere'>;
  /** Sends a command to the catalog's leader, wherever it is. */
  change(command: CatalogCommand): Promise<CatalogOutcome>;
  readonly leadershipTransfer: Pick<LeadershipTransfer, 'attempt'>;
}

const PERIOD_MS = 100;

export class Reassignment {
  readonly #parts: ReassignmentParts;
  /** Commands to the catalog without an answer yet, as JSON: none is sent again while it is in flight. */
  readonly #unanswered = new Set<string>();
  #dueMs = 0;
  /** The moves that this node leads, by group: how far each is, and since when. */
  #steps: ReadonlyMap<number, { readonly step: string; readonly sinceMs: number }> = new Map();
  /** Partitions that this node led, with the term, when its catalog was last confirmed to be up to date. */
  #confirmed: ReadonlyMap<number, number> = new Map();
  readonly #confirmations: Background;

  constructor(parts: ReassignmentParts) {
    this.#parts = parts;
    this.#confirmations = new Background(parts.env.logger, 'moving replicas waits until the catalog is up to date');
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + PERIOD_MS;
    const { catalog } = this.#parts.host;
    this.#movePartitions(nowMs);
    if (catalog.nodes.some(({ state }) => state !== 'member')) this.#moveCatalog();
    if (catalog.node(this.#parts.nodeId)?.isDrained === true) this.#parts.leadershipTransfer.attempt();
  }

  /** How long the move of a partition has not advanced. Undefined: this node does not lead such a move. */
  stalledMs(groupId: number): number | undefined {
    const known = this.#steps.get(groupId);
    return known && Math.round(this.#parts.env.clock.monotonicMs() - known.sinceMs);
  }

  #movePartitions(nowMs: number): void {
    const { host } = this.#parts;
    const led = new Map<number, number>();
    const steps = new Map<number, { step: string; sinceMs: number }>();
    for (const placed of host.catalog.moving) {
      const { move, groupId } = placed;
      const partition = host.get(groupId);
      if (move === undefined || partition?.isReadyLeader !== true) continue;
      const step = `${move.id} ${move.to && partition.membership.matchOf(move.to)}`;
      const before = this.#steps.get(groupId);
      steps.set(groupId, before?.step === step ? before : { step, sinceMs: nowMs });
      led.set(groupId, partition.term);
      if (this.#confirmed.get(groupId) !== partition.term || !advance(partition, replicasAfterMove(placed))) continue;
      // The other voters can commit the change without the new one, and the old log is removed after the report.
      if (move.to === undefined || partition.membership.isHeldBy(move.to))
        this.#notifyCatalog({ kind: 'moved', groupId, ...move }, groupId);
    }
    this.#steps = steps;
    const isNew = [...led].some(([groupId, term]) => this.#confirmed.get(groupId) !== term);
    if (isNew) this.#confirmations.run(() => this.#confirmCatalog(led));
  }

  async #confirmCatalog(led: ReadonlyMap<number, number>): Promise<void> {
    await this.#parts.levels.catchUpWithCatalog();
    this.#confirmed = led;
  }

  /** Every node votes in the catalog, from the time when it has caught up until it has no replica left. */
  #moveCatalog(): void {
    const { catalog } = this.#parts.host;
    const partition = this.#parts.host.get(CATALOG_GROUP);
    if (partition?.isReadyLeader !== true) return;
    const placed = catalog.topics().flatMap(({ partitions }) => partitions);
    const isDone = (id: string): boolean => !placed.some((each) => isPlacedOn(each, id));
    const voters = catalog.nodes.filter(({ id, state }) => state !== 'leaving' || !isDone(id)).map(({ id }) => id);
    if (!advance(partition, voters)) return;
    for (const { id, state } of catalog.nodes) {
      if (state === 'joining') this.#notifyCatalog({ kind: 'node-joined', id }, CATALOG_GROUP);
      else if (state === 'leaving' && !voters.includes(id))
        this.#notifyCatalog({ kind: 'node-gone', id }, CATALOG_GROUP);
    }
  }

  /** Sends a command to the catalog. @param of The group whose membership is the reason for it. */
  #notifyCatalog(command: CatalogCommand, of: number): void {
    const text = JSON.stringify(command);
    if (this.#unanswered.has(text)) return;
    this.#unanswered.add(text);
    const { change, env, levels } = this.#parts;
    levels
      .readIndexHere({ groupId: of, mayLease: false })
      .then(() => change(command))
      .catch((error: unknown) => {
        // The next tick finds the step again, on this leader or the next one. Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        env.logger.debug({ err: error, command }, 'reporting a moved replica to the catalog failed; retrying');
      })
      .finally(() => this.#unanswered.delete(text));
  }
}

/** Takes the next step towards these voters and no learners. True: that membership is in force and committed. */
function advance(partition: Partition, voters: readonly string[]): boolean {
  const { current: membership, committed } = partition.membership;
  if (isJoint(membership) || !isSame(membership, committed)) return false;
  const missing = voters.filter((node) => !isMember(membership, node));
  if (missing.length > 0) {
    partition.membership.change({ voters: membership.voters, learners: [...membership.learners, ...missing] });
    return false;
  }
  if (isSame(membership, { voters, votersOutgoing: [], learners: [] })) return true;
  // The change is refused while a learner has not caught up, and repeated until it has.
  partition.membership.change({ voters, learners: [] });
  return false;
}

function isSame(a: Membership, b: Membership): boolean {
  const text = ({ voters, votersOutgoing, learners }: Membership): string =>
    JSON.stringify([[...voters].sort(), [...votersOutgoing].sort(), [...learners].sort()]);
  return text(a) === text(b);
}
