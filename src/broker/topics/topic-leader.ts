/** The leader's side of the operations in topics.ts: changes of the catalog, leadership transfers, trims, snapshots. */
import { SerialQueue } from '../../base/serial-queue.ts';
import { sleep } from '../../base/sleep.ts';
import { type AnswerOf, CALLS, type CallOf, type CallServer, type Gossip, serveCalls } from '../../cluster/index.ts';
import { type CatalogOutcome, COMMAND_TRAITS, commandProblem, isAccessCommand } from '../../machines/index.ts';
import type { CatalogPeers, NodeContext } from '../../node/index.ts';
import type { Partition } from '../../partition/index.ts';
import { LEVEL_MIN } from '../../protocol/feature-level.ts';
import { LogError } from '../../protocol/index.ts';
import { outOfFiles } from '../appends/append-errors.ts';
import { expectAppended } from '../leaders/leader-requests.ts';
import { type FeatureLevelParts, mustRaise } from '../nodes/feature-level.ts';
import { mustChange } from '../versions.ts';
import { Placement } from './placement.ts';
import { type CatalogHooks, TopicChanges, topicNamedBy } from './topic-changes.ts';

export interface TopicLeaderParts extends NodeContext, Pick<FeatureLevelParts, 'options' | 'directory'> {
  readonly gossip: Gossip;
  readonly catalogPeers: CatalogPeers;
  features(): readonly CatalogHooks[];
  /** A caller asked for this node to lead the group, so the leadership is not returned to the preferred node. */
  keepLeadership(groupId: number): void;
}

/** How long the leader of a partition waits for the catalogs of its voters to catch up. */
const CATALOG_WAIT_MS = 3_000;
const CATALOG_POLL_MS = 10;

export class TopicLeader {
  readonly calls: CallServer;
  readonly placement: Placement;
  readonly #parts: TopicLeaderParts;
  readonly #topicChanges: TopicChanges;
  readonly #accessChanges = new SerialQueue();

  constructor(parts: TopicLeaderParts) {
    this.#parts = parts;
    this.#topicChanges = new TopicChanges(parts);
    const { nodeId, host, peers, gossip } = parts;
    this.placement = new Placement({
      host,
      isUp: (node) => node === nodeId || peers.isUp(node),
      isWilling: (node) => (node === nodeId ? gossip.news().mayLead : gossip.isWilling(node)),
    });
    const { catalog, transfer, trim, snapshot } = CALLS;
    this.calls = serveCalls(
      { catalog, transfer, 'final-tail': CALLS['final-tail'], 'fence-count': CALLS['fence-count'], trim, snapshot },
      {
        catalog: (request) => this.#propose(this.#led(request.groupId), request),
        transfer: ({ groupId, to }) => this.#transfer(this.#led(groupId), to),
        'final-tail': (request) => this.#finalTail(request),
        'fence-count': (request) => this.#fenceCount(this.#led(request.groupId), request),
        trim: ({ groupId, before }) => this.#trim(this.#led(groupId), before),
        snapshot: ({ groupId }) => this.#snapshot(this.#led(groupId)),
      },
    );
  }

  /** @throws LogError NOT_LEADER */
  #led(groupId: number): Partition {
    const partition = this.#parts.host.get(groupId);
    if (partition?.isReadyLeader !== true) throw new LogError('NOT_LEADER');
    return partition;
  }

  #transfer(partition: Partition, to: string): AnswerOf<'transfer'> {
    if (to === this.#parts.nodeId) this.#parts.keepLeadership(partition.groupId);
    else partition.transferTo(to);
    return {};
  }

  async #trim(partition: Partition, before: number): Promise<AnswerOf<'trim'>> {
    const { earliest, tail } = partition.reads;
    if (!Number.isSafeInteger(before) || before < 0)
      throw new LogError('INVALID', `Cannot trim before ${before}: it is not a valid offset.`);
    if (before > tail) {
      await expectConfirmed(partition);
      throw new LogError('OUT_OF_RANGE', `Cannot trim before ${before}: the tail is ${tail}.`, {
        details: { offset: before, earliest, tail },
      });
    }
    // A trim at or below the earliest offset has nothing to do, and a repeated one must not fail.
    if (before > earliest) expectAppended(await partition.proposeTrim(before));
    for (const feature of this.#parts.features()) await feature.afterTrim?.(partition.groupId, before);
    return {};
  }

  /** Step 2 of promotion.ts. */
  async #finalTail({ groupId, catalogIndex }: CallOf<'final-tail'>): Promise<AnswerOf<'final-tail'>> {
    const { lag } = this.#parts;
    // No other replica can lead during the wait of a sole voter, so its two flushes may overlap on a slow disk.
    if (lag.appliedIndex >= catalogIndex && this.#isSoleVoter(groupId)) {
      const tail = await this.#tailAfterAppends(groupId);
      await this.#awaitQuorum(groupId, catalogIndex);
      if (this.#isSoleVoter(groupId) && this.#led(groupId).reads.tail === tail) return { tail };
    }
    await this.#awaitQuorum(groupId, catalogIndex);
    return { tail: await this.#tailAfterAppends(groupId) };
  }

  #isSoleVoter(groupId: number): boolean {
    return this.#led(groupId).membership.hasQuorum((node) => node === this.#parts.nodeId);
  }

  /** This trim deletes nothing. It queues behind the admitted appends, and is accepted on a full disk too. */
  async #tailAfterAppends(groupId: number): Promise<number> {
    return expectAppended(await this.#led(groupId).proposeTrim(0)).baseOffset!;
  }

  async #awaitQuorum(groupId: number, catalogIndex: number): Promise<void> {
    const { env } = this.#parts;
    const deadlineMs = env.clock.monotonicMs() + CATALOG_WAIT_MS;
    while (!(await this.#isKnownToQuorum(groupId, catalogIndex))) {
      if (env.clock.monotonicMs() >= deadlineMs) {
        throw new LogError('NOT_YET', 'The replicas of a partition have not learned of the promotion or demotion yet.');
      }
      await sleep(env.timers, CATALOG_POLL_MS);
    }
  }

  /** Whether this node has applied a catalog entry, and a quorum of the group keeps the entry through a restart. */
  async #isKnownToQuorum(groupId: number, catalogIndex: number): Promise<boolean> {
    const { lag, catalogPeers } = this.#parts;
    const { voters, votersOutgoing } = this.#led(groupId).membership.current;
    const nodes = [...new Set([...voters, ...votersOutgoing])];
    const answers = await Promise.all(nodes.map((node) => catalogPeers.flushApplied(node, catalogIndex)));
    const knows = (node: string): boolean => answers[nodes.indexOf(node)] === true;
    return lag.appliedIndex >= catalogIndex && this.#led(groupId).membership.hasQuorum(knows);
  }

  async #fenceCount(partition: Partition, request: CallOf<'fence-count'>): Promise<AnswerOf<'fence-count'>> {
    const { partitions, marks = false, producer, asksEpoch = false } = request;
    const committed = marks ? partition.markedCount : partition.fencedCount;
    // On a slow disk, a new fence never commits within the caller's time limit, so a retry must find the earlier one.
    if (committed < partitions) expectAppended(await partition.fenceCount(partitions, marks));
    if (producer === undefined) return {};
    // No later entry changes what precedes a committed mark, so even a deposed leader may answer.
    const precedesMark = marks && partition.precedesMark(producer);
    if (!asksEpoch) return { precedesMark };
    // A deposed leader could lack the producer's records.
    await expectConfirmed(partition);
    return { precedesMark, usedEpoch: partition.usedEpochOf(producer) };
  }

  async #snapshot(partition: Partition): Promise<AnswerOf<'snapshot'>> {
    const outcome = await partition.snapshots.take();
    // This node is stopping or the topic is being deleted, so the caller must look for the leader again.
    if (outcome.kind === 'closed') throw new LogError('NOT_LEADER');
    if (outcome.kind === 'out-of-files') throw outOfFiles();
    if (outcome.kind === 'full') throw new LogError('STORAGE_FULL');
    if (outcome.kind === 'damaged') {
      throw new LogError('STORAGE_CORRUPT', `No snapshot is taken of a damaged log: ${outcome.what}`);
    }
    const { snapshot } = outcome;
    if (snapshot === undefined) throw new LogError('INVALID', 'Cannot take a snapshot: the partition is empty.');
    return { index: snapshot.index, nextOffset: snapshot.nextOffset };
  }

  async #propose(catalog: Partition, request: CallOf<'catalog'>): Promise<AnswerOf<'catalog'>> {
    const { command, ifVersion } = request;
    const problem = commandProblem(command);
    if (problem !== undefined)
      throw new LogError('UNSUPPORTED', `A catalog command that is ${problem} to this version.`);
    if (command.kind === 'raise-level') return await this.#raiseLevel(catalog, command.level);
    if (this.#parts.host.catalog.level < LEVEL_MIN) {
      throw new LogError('NOT_YET', `The cluster has not reached feature level ${LEVEL_MIN} yet.`);
    }
    if (COMMAND_TRAITS[command.kind].places === 'partitions') {
      const preparing = this.#parts.host.forgottenTopics.prepare(catalog);
      if (preparing !== undefined) await preparing;
    }
    const append = async (): Promise<AnswerOf<'catalog'>> => {
      const appended = expectAppended(await this.placement.propose(catalog, command));
      return { outcome: appended.result as CatalogOutcome, index: appended.index };
    };
    const topic = topicNamedBy(command);
    if (topic !== undefined) return await this.#topicChanges.inOrder(topic, catalog, request, append);
    if (!isAccessCommand(command)) return await append();
    return await this.#accessChanges.run(async () => {
      if (ifVersion === undefined) return await append();
      // This node may have lost the leadership while the change was queued.
      if (!catalog.isReadyLeader) throw new LogError('NOT_LEADER');
      let isNeeded = false;
      try {
        isNeeded = mustChange(this.#parts.host.catalog.access, command, ifVersion);
      } finally {
        // A deposed leader would report a conflict, or skip a change such as the revocation of its successor's grant.
        if (!isNeeded) await expectConfirmed(catalog);
      }
      if (isNeeded) return await append();
      return { outcome: 'done', index: catalog.reads.appliedIndex };
    });
  }

  /** The entry is accepted on a full disk too, because no node serves below LEVEL_MIN. */
  async #raiseLevel(catalog: Partition, level: number): Promise<AnswerOf<'catalog'>> {
    if (!mustRaise(this.#parts, level)) return { outcome: 'done', index: catalog.reads.appliedIndex };
    if (level > this.#parts.directory.initialLevel) {
      const text = 'the feature level of the cluster rises: nodes of versions that do not support it are refused';
      this.#parts.env.logger.warn({ featureLevel: level }, text);
    }
    const { index } = expectAppended(await catalog.proposeCommand({ kind: 'raise-level', level }, true));
    return { outcome: 'done', index };
  }
}

/** Confirms the leadership with a majority, for an answer that commits nothing. @throws LogError NOT_LEADER */
async function expectConfirmed(partition: Partition): Promise<void> {
  if ((await partition.readIndex(false)).kind !== 'confirmed') throw new LogError('NOT_LEADER');
}
