/**
 * Transfers leaderships to other nodes: all of them when the node drains, and those that another node can take when
 * this node's disk is too slow or too full, or its catalog is behind. The successor must hold everything committed, so
 * that a partition has no leader for a round trip only, not for an election.
 */

import { sleep } from '../base/sleep.ts';
import type { Gossip } from '../cluster/index.ts';
import type { Partition } from '../partition/index.ts';
import type { Host } from './host.ts';
import type { BrokerDependencies, BrokerOptions } from './options.ts';
import type { SlowDiskDetector } from './slow-disk.ts';

/** The longest time that draining waits for successors. */
const DRAIN_MS = 5_000;
/**
 * Time between two attempts of a node that stays in service, in election timeouts. An attempt lasts up to one of them,
 * and meanwhile the partition accepts nothing.
 */
const ATTEMPT_TIMEOUTS = 2.5;
/** A slow successor is silent until it has stored its vote. Further offers would split the election. */
const ATTEMPTS_PER_SLOW_SUCCESSOR = 15;

export interface LeadershipTransferParts {
  readonly options: Pick<BrokerOptions, 'nodeId' | 'tickMs' | 'timing'>;
  readonly dependencies: Pick<BrokerDependencies, 'env' | 'peers'>;
  readonly host: Host;
  readonly gossip: Gossip;
}

export class LeadershipTransfer {
  readonly #parts: LeadershipTransferParts;
  #attempts = 0;
  #dueMs = 0;

  constructor(parts: LeadershipTransferParts) {
    this.#parts = parts;
  }

  /** Transfers everything. Resolves when that is done and all nodes know it, or after a time limit. */
  async drain(): Promise<void> {
    const { options, dependencies, host, gossip } = this.#parts;
    const { clock, timers } = dependencies.env;
    const beganMs = clock.monotonicMs();
    // The others must know first, or they would return the leaderships of which this node is the preferred leader.
    host.resign();
    await gossip.tellAll();
    if (this.#led().length === 0) return;
    for (;;) {
      const led = this.#led();
      const elapsedMs = clock.monotonicMs() - beganMs;
      if (led.length === 0 || elapsedMs >= DRAIN_MS) break;
      const round = Math.floor(elapsedMs / (options.tickMs * options.timing.electionTicksMax));
      for (const partition of led) {
        const others = this.#successors(partition);
        const willing = others.filter((node) => gossip.isWilling(node));
        this.#offer(partition, willing.length > 0 ? willing : others, round);
      }
      await sleep(timers, options.tickMs);
    }
    // Within a heartbeat every node knows the new leaders. Requests that were sent here before arrive earlier than the
    // answers to them.
    const heartbeatMs = options.tickMs * options.timing.heartbeatTicks;
    await sleep(timers, heartbeatMs);
    await gossip.tellAll();
  }

  /** Called every tick while this node's disk is too slow, or too full, to lead. Where no other node can take over,
   *  this one keeps leading: a late append is better than none. */
  leaveDisk({ isHanging, isOverdue }: Pick<SlowDiskDetector, 'isHanging' | 'isOverdue'>): void {
    if (isHanging && this.#hasTaker()) {
      // No successor took over in time, and the flush may never return: the others elect a leader by themselves. If
      // they needed a slow disk for that, it might win and step down in turn, again and again.
      for (const partition of this.#led()) {
        if (isMajority(partition, (node) => this.wouldTake(node))) partition.stepDown();
      }
    }
    if (isHanging && isOverdue) this.#leaveStalledGroups();
    this.attempt();
  }

  /**
   * Lagging followers cannot catch up from a disk that has stopped. Where commits depend on them, even an election on
   * slow disks is better than waiting.
   */
  #leaveStalledGroups(): void {
    const { dependencies, gossip } = this.#parts;
    const { peers } = dependencies;
    const couldLead = (node: string): boolean => this.wouldTake(node) || gossip.isOnlySlow(node);
    if (!peers.list.some(({ id }) => couldLead(id))) return;
    for (const partition of this.#led()) {
      const canElect = partition.membership.voters.some(couldLead) && isMajority(partition, (node) => peers.isUp(node));
      if (canElect && !isMajority(partition, (node) => partition.isInStep(node))) partition.stepDown();
    }
  }

  /** Called regularly while this node should not lead: its disk is slow or full, or it is behind or drained. */
  attempt(): void {
    const { options, dependencies, host } = this.#parts;
    const { tickMs, timing } = options;
    const { isFull } = host.diskHealth;
    const nowMs = dependencies.env.clock.monotonicMs();
    if (nowMs < this.#dueMs || !(isFull || this.#hasTaker())) return;
    this.#dueMs = nowMs + ATTEMPT_TIMEOUTS * timing.electionTicksMax * tickMs;
    for (const partition of this.#led()) {
      if (partition.membership.voters.some((node) => this.wouldTake(node))) {
        const takers = this.#successors(partition).filter((node) => this.wouldTake(node));
        this.#offer(partition, takers, this.#attempts);
      } else if (isFull) this.#offerToSlow(partition);
    }
    this.#attempts += 1;
  }

  /**
   * A full leader refuses all appends, so it settles for a slow successor, provided that a majority is merely slow.
   * Otherwise the successor could not commit, and trims would wait behind its records.
   */
  #offerToSlow(partition: Partition): void {
    const slow = partition.membership.voters.filter((node) => this.#parts.gossip.isOnlySlow(node));
    if (!isMajority(partition, (node) => slow.includes(node) && partition.isInStep(node))) return;
    this.#offer(partition, slow, Math.floor(this.#attempts / ATTEMPTS_PER_SLOW_SUCCESSOR));
  }

  /**
   * Whether any node takes leaderships now. Nodes that share a disk are slow together. Without this check each of them
   * would go through all its groups at every tick, in vain, which is a sixth of the work of a node with a thousand
   * groups.
   */
  #hasTaker(): boolean {
    return this.#parts.dependencies.peers.list.some(({ id }) => this.wouldTake(id));
  }

  /** Whether another node is up and takes leaderships. */
  wouldTake(node: string): boolean {
    const { dependencies, gossip } = this.#parts;
    return dependencies.peers.isUp(node) && gossip.isWilling(node);
  }

  #led(): Partition[] {
    return [...this.#parts.host.open()].filter(
      ({ role, membership }) => role === 'leader' && membership.voters.length > 1,
    );
  }

  #successors(partition: Partition): string[] {
    const { nodeId } = this.#parts.options;
    return partition.membership.voters.filter((node) => node !== nodeId && partition.isInStep(node));
  }

  /**
   * Offers the leadership to a successor.
   * @param round Increases, so that one that does not take over is skipped next time.
   */
  #offer(partition: Partition, successors: readonly string[], round: number): void {
    const successor = successors[round % successors.length];
    if (successor !== undefined) partition.transferTo(successor);
  }
}

function isMajority({ membership: { voters } }: Partition, counts: (node: string) => boolean): boolean {
  return 2 * voters.filter(counts).length > voters.length;
}
