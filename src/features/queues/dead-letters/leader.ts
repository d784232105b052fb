/**
 * Sends the records that the queues of one partition have rejected to their dead-letter topics. Each pair of queue and
 * target partition has its own sender, so a target that is full or has no leader stalls no other.
 */
import { Background, onLogError } from '../../../base/background.ts';
import { Sender } from '../../../broker/appends/delivery.ts';
import { expectAppended, expectLeading } from '../../../broker/leaders/leader-requests.ts';
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import type { AnswerOf } from '../../../cluster/index.ts';
import { deadLettersOf, LogError, type QueueSettings, readDeadLetter } from '../../../protocol/index.ts';
import { findJob, isOfHistory } from '../jobs/job-ids.ts';
import { keyHashOf } from '../key-hash.ts';
import { type Adopted, encodeQueueCommand, offsetsOf, type Queue, REDRIVE } from '../machine/index.ts';
import { queueIn } from '../settings/settings.ts';
import type { DeadLetterCalls, LetterScan } from './calls.ts';
import { type LetterBatch, type QueuePartition, RejectedRecords } from './rejected-records.ts';

interface Delivery {
  readonly source: RejectedRecords;
  readonly sender: Sender<LetterBatch>;
}

/** Where rejected records go: to a Raft group, or nowhere. Undefined: this node does not know their topic yet. */
type Destination = number | 'dropped' | { readonly missingTopic: string } | undefined;

/** The bytes that one step of a scan reads. */
const SCAN_BYTES = 1024 * 1024;

export interface DeadLetterLeaderParts extends Omit<QueuePartition, 'isEnded'> {
  /** Whether the catalog knows every queue that earlier leaders have opened. */
  isCatalogCurrent(): boolean;
  /** See ReadLevels.catchUpWithCatalog(). */
  catchUpWithCatalog(): Promise<void>;
}

export class DeadLetterLeader {
  readonly #partition: QueuePartition & DeadLetterLeaderParts;
  /** The deliveries that have something to send, by queue and target. */
  readonly #deliveries = new Map<string, Delivery>();
  /** The dead-letter topic of each queue, or false if it has none. A deleted queue stays while the machine has it. */
  readonly #topics = new Map<string, string | false>();
  readonly #drops: Background;
  /** The stall reasons of the queues whose dead-letter topic does not exist. */
  #withoutTopic: ReadonlyMap<string, string> = new Map();
  #isEnded = false;

  constructor(partition: DeadLetterLeaderParts) {
    this.#partition = { ...partition, isEnded: () => this.#isEnded };
    this.#drops = new Background(partition.env.logger, 'rejected records were not dropped');
  }

  end(): void {
    this.#isEnded = true;
  }

  /** Takes the current settings from the catalog. */
  setQueues(queues: readonly QueueSettings[]): void {
    const { machine } = this.#partition;
    for (const name of this.#topics.keys()) if (machine.get(name) === undefined) this.#topics.delete(name);
    for (const { name, deadLetters } of queues) this.#topics.set(name, deadLetters);
  }

  /** Whether no queue has rejected records, or has ever sent any. */
  get isUnused(): boolean {
    for (const { targets, unsent } of this.#partition.machine.all()) if (targets.size + unsent.size > 0) return false;
    return this.#deliveries.size === 0 && this.#withoutTopic.size === 0;
  }

  tick(): void {
    const { env, machine, catalog } = this.#partition;
    const active = new Set<Delivery>();
    const unwanted: Queue[] = [];
    const withoutTopic = new Map<string, string>();
    for (const queue of machine.all()) {
      const { name } = queue;
      for (const [target, { inFlight }] of queue.targets) {
        if (inFlight !== undefined || catalog().isDeleted(target)) active.add(this.#deliveryOf(name, target));
      }
      const destination = queue.unsent.size > 0 ? this.#destinationOf(name) : undefined;
      if (destination === 'dropped') unwanted.push(queue);
      else if (typeof destination === 'number') active.add(this.#deliveryOf(name, destination));
      else if (destination !== undefined) {
        withoutTopic.set(name, `Topic "${destination.missingTopic}" does not exist: create it again.`);
      }
    }
    if (unwanted.length > 0) this.#drops.run(() => Promise.all(unwanted.map((queue) => this.#dropUnwanted(queue))));
    for (const [key, delivery] of this.#deliveries) {
      if (active.has(delivery)) this.#send(delivery);
      else if (delivery.sender.isIdle && !delivery.sender.isWorthKeeping) this.#deliveries.delete(key);
    }
    for (const [queue, reason] of withoutTopic) {
      if (!this.#withoutTopic.has(queue)) env.logger.warn({ queue }, `rejected records wait: ${reason}`);
    }
    this.#withoutTopic = withoutTopic;
  }

  /** The rejected records that are not delivered yet, and the deliveries that are stalled. */
  get counts(): { readonly pending: number; readonly stalled: number } {
    let pending = 0;
    for (const { unsent, targets, name } of this.#partition.machine.all()) {
      if (name !== REDRIVE) pending += unsent.size;
      for (const { inFlight = [] } of targets.values()) pending += offsetsOf(inFlight).length;
    }
    return { pending, stalled: this.#withoutTopic.size + this.#stalled().length };
  }

  stallReason(queue: string): string | undefined {
    return this.#withoutTopic.get(queue) ?? this.#stalled(queue)[0]?.sender.stall?.error.message;
  }

  /**
   * Carries out an operator's decision about a stalled queue.
   * @param isDropped Whether its rejected records are dropped. Otherwise those in doubt are sent again.
   * @returns the number of these records.
   */
  async resolve(name: string, isDropped: boolean): Promise<number> {
    await expectLeading(this.#partition.log);
    const isMeant = ({ sender }: Delivery): boolean => isDropped || sender.stall?.isInDoubt === true;
    const stalled = this.#stalled(name).filter(isMeant);
    const aborted = await Promise.all(stalled.map((delivery) => this.#abandon(delivery, isMeant)));
    if (!isDropped) return aborted.reduce((sum, records) => sum + records, 0);
    const queue = this.#partition.machine.get(name);
    if (queue === undefined || (stalled.length === 0 && !this.#withoutTopic.has(name))) return 0;
    return await this.#drop(name, [...queue.unsent]);
  }

  #send(delivery: Delivery): void {
    const { source, sender } = delivery;
    if (!sender.isReady) return;
    if (source.inFlight.length === 0 || !this.#isHopeless(delivery)) sender.send();
    else this.#abandon(delivery).catch(onLogError(() => sender.send()));
  }

  /** Whether the batch in flight is abandoned without an operator. */
  #isHopeless({ source: { queue }, sender: { stall } }: Delivery): boolean {
    if (stall === undefined) return false;
    const { isInDoubt, error } = stall;
    // Version 0.2.0 redrove dead letters as new records. Those that cannot arrive stay dead letters.
    if (queue === REDRIVE) return isInDoubt || (!error.retriable && error.outcome === 'none');
    // Nobody can decide about a deleted queue, and a second dead letter is better than none.
    return isInDoubt && this.#isDeleted(queue);
  }

  /**
   * Aborts the batch in flight, whether or not it has arrived.
   * @param isMeant Called once the sender is idle, because a retry may have delivered the batch and begun the next one.
   * @returns the number of its records.
   */
  #abandon(delivery: Delivery, isMeant: (delivery: Delivery) => boolean = () => true): Promise<number> {
    const { source, sender } = delivery;
    return sender.decide(async () => {
      const records = isMeant(delivery) ? source.inFlight.length : 0;
      if (records > 0) await sender.abandon();
      return records;
    });
  }

  #stalled(queue?: string): readonly Delivery[] {
    return [...this.#deliveries.values()].filter(
      ({ source, sender }) => sender.stall !== undefined && (queue === undefined || source.queue === queue),
    );
  }

  #deliveryOf(queue: string, target: number): Delivery {
    const key = `${queue} ${target}`;
    let delivery = this.#deliveries.get(key);
    if (delivery === undefined) {
      const source = new RejectedRecords(this.#partition, queue, target, () => this.#destinationOf(queue) === target);
      delivery = { source, sender: new Sender(this.#partition, target, source) };
      this.#deliveries.set(key, delivery);
    }
    return delivery;
  }

  #destinationOf(queue: string): Destination {
    const { groupId, catalog, machine } = this.#partition;
    const topic = catalog().topicOfGroup(groupId);
    if (topic === undefined || queue === REDRIVE) return undefined;
    const settings = queueIn(topic, queue);
    if (settings === undefined && !this.#partition.isCatalogCurrent()) return undefined;
    const configured = settings?.deadLetters ?? this.#topics.get(queue) ?? machine.get(queue)?.letterTopic;
    const name = configured ?? this.#lastTopicOf(queue) ?? deadLettersOf(topic.name, undefined);
    if (name === false) return 'dropped';
    const destination = catalog().topic(name);
    if (destination === undefined) return this.#isDeleted(queue) ? 'dropped' : { missingTopic: name };
    const { partition } = topic.partitions.find((placed) => placed.groupId === groupId)!;
    return destination.partitions[partition % destination.partitions.length]!.groupId;
  }

  /** The topic of the queue's latest batch. A queue that was deleted below level 11 left no other trace of it. */
  #lastTopicOf(queue: string): string | undefined {
    const { machine, catalog } = this.#partition;
    const [latest] = [...(machine.get(queue)?.targets ?? [])].sort(([, a], [, b]) => b.sinceMs - a.sinceMs);
    return latest && catalog().topicOfGroup(latest[0])?.name;
  }

  #isDeleted(queue: string): boolean {
    const { groupId, catalog, isCatalogCurrent } = this.#partition;
    return queueIn(catalog().topicOfGroup(groupId), queue) === undefined && isCatalogCurrent();
  }

  /** Drops the rejected records of a queue, unless the latest catalog shows that it has a dead-letter topic. */
  async #dropUnwanted({ name, unsent }: Queue): Promise<void> {
    const rejected = [...unsent];
    await this.#partition.catchUpWithCatalog();
    const left = rejected.filter((offset) => unsent.has(offset));
    if (!this.#isEnded && left.length > 0 && this.#destinationOf(name) === 'dropped') await this.#drop(name, left);
  }

  /** Settles rejected records without dead letters. This is idempotent. @returns how many. */
  async #drop(name: string, rejected: readonly number[]): Promise<number> {
    const ranges = rejected.map((offset) => ({ first: offset, last: offset }));
    expectAppended(await this.#partition.log.propose(encodeQueueCommand({ kind: 'skip', queue: name, ranges })));
    return ranges.length;
  }

  /** Reads the next chunk of this partition, and returns the selected dead letters in it that were not redriven. */
  async scan({ topic: name, queue, partition, from }: LetterScan): Promise<AnswerOf<'scan-letters', DeadLetterCalls>> {
    const { catalog, groupId, log, machine } = this.#partition;
    // A scan is not repeated, so the letters that a deposed leader lacks would never become dead jobs.
    await expectLeading(log);
    const redrive = machine.get(REDRIVE);
    if ([...(redrive?.targets.values() ?? [])].some(({ inFlight }) => inFlight !== undefined)) {
      throw new LogError('NOT_YET', 'Dead letters are on their way back to their topic.');
    }
    const topic = catalog().topic(name);
    const isRestored = topic?.queues?.find((known) => known.name === queue)?.firstOffsets !== undefined;
    // A restore by 0.3.0 changed the ids of jobs. The offset of a job that was lost at a fork belongs to another one.
    const isOfTopic = (id: string): boolean =>
      topic !== undefined && (findJob(catalog(), topic, id) !== undefined || (isRestored && !isOfHistory(topic, id)));
    const first = Math.max(from, log.reads.earliest);
    const outcome = await log.reads.read(first, SCAN_BYTES);
    if (outcome.kind === 'at-tail' || outcome.kind === 'out-of-range') return { dead: [] };
    if (outcome.kind === 'trimmed') return { dead: [], next: first + 1 };
    if (outcome.kind !== 'batches') throw unreadable(first, outcome.kind);
    const dead = outcome.batches.flatMap((batch, at) =>
      [...(recordsOf(batch)?.values() ?? [])].flatMap((record): readonly Adopted[] => {
        const { offset } = record;
        const about = readDeadLetter(record);
        const isRedriven = redrive?.isDispatched(offset) === true && !redrive.unsent.has(offset);
        if (about?.topic !== name || about.queue !== queue || about.missing !== undefined || isRedriven) return [];
        const [, origin, job] = about.origin.split('-').map(Number);
        const isOwn = isOfTopic(about.origin) && origin === partition && Number.isSafeInteger(job);
        if (!isOwn || offset < first) return [];
        const { deliveries, reason } = about;
        const [timeMs, share] = [outcome.appendTimes[at] ?? 0, keyHashOf(record.key)];
        return [{ offset: job!, timeMs, deliveries, share, reason, copy: { group: groupId, offset } }];
      }),
    );
    return { dead, next: outcome.nextOffset > first ? outcome.nextOffset : undefined };
  }
}
