/**
 * The leader's side of what leaves a partition: rejected records on their way to the dead letters. Each other partition
 * has a sender of its own, so that one that is full or has no leader stops nothing else.
 */

import { expectAppended } from '../../../broker/leader-requests.ts';
import type { AnswerOf, CallTypes } from '../../../cluster/index.ts';
import { deadLettersOf, jobIdOf, LogError, type NewRecord, type QueueSettings } from '../../../protocol/index.ts';
import { keyHashOf } from '../key-hash.ts';
import {
  type Adopted,
  encodeQueueCommand,
  offsetsOf,
  type Queue,
  type QueueCommand,
  REDRIVE,
} from '../machine/index.ts';
import { deadLetter, type Found, readDeadLetter, recordsOf, sentBack, unreadable } from './letters.ts';
import { RouteSender, type SenderParts } from './route-sender.ts';

/** Dead letters are looked through in pieces of so many bytes. */
const WINDOW_BYTES = 1024 * 1024;
const NONE = (): readonly number[] => [];

export class Relay {
  readonly #parts: SenderParts;
  /** Those with something to send, by queue and the Raft group of the other partition. */
  readonly #senders = new Map<string, RouteSender>();
  /** Queues whose topic of dead letters does not exist. */
  #lost: ReadonlyMap<string, string> = new Map();
  /** Where the dead letters of each queue go, also of one that was deleted since. */
  readonly #destinations = new Map<string, string | false>();
  #isDropping = false;
  #isEnded = false;

  constructor(parts: Omit<SenderParts, 'isEnded'>) {
    this.#parts = { ...parts, isEnded: () => this.#isEnded };
  }

  /** This node leads no more. */
  end(): void {
    this.#isEnded = true;
  }

  /** As the catalog has the queues now. */
  know(queues: readonly QueueSettings[]): void {
    for (const { name, deadLetters } of queues) this.#destinations.set(name, deadLetters);
  }

  /** Nothing leaves the partition, and nothing ever did. */
  get isUnused(): boolean {
    for (const { targets, unsent } of this.#parts.machine.all()) if (targets.size + unsent.size > 0) return false;
    return this.#senders.size === 0 && this.#lost.size === 0;
  }

  /** To be called every TICK_MS. */
  tick(): void {
    const { machine, catalog } = this.#parts;
    const [used, lost] = [new Set<RouteSender>(), new Map<string, string>()];
    const send = (queue: Queue, target: number, choose: () => readonly number[]): void => {
      const sender = this.#sender(queue.name, target);
      used.add(sender);
      if (!sender.isDue) return;
      // Version 0.2.0 sent dead letters back as new records. What cannot arrive is a dead letter again.
      const { isFinal = false, isUndecided = false } = sender.trouble ?? {};
      // Nobody can decide about a queue that was deleted: rather a second dead letter than none.
      const isRecalled = queue.name === REDRIVE ? isFinal : isUndecided && this.#isDeleted(queue.name);
      inBackground(isRecalled ? sender.recall() : sender.send(choose));
    };
    for (const queue of machine.all()) {
      for (const [target, { inFlight }] of queue.targets) {
        if (inFlight !== undefined || catalog().isDeleted(target)) send(queue, target, NONE);
      }
      const to = queue.unsent.size > 0 && queue.name !== REDRIVE ? this.#deadLettersOf(queue) : undefined;
      if (to === 'dropped') this.#dropSoon(queue);
      else if (typeof to === 'number') send(queue, to, () => [...queue.unsent].sort((a, b) => a - b));
      else if (to !== undefined) lost.set(queue.name, to.trouble);
    }
    for (const [key, sender] of this.#senders) if (!used.has(sender) && sender.isIdle) this.#senders.delete(key);
    for (const [queue, trouble] of lost) {
      if (!this.#lost.has(queue)) this.#parts.env.logger.warn({ queue }, `rejected records wait: ${trouble}`);
    }
    this.#lost = lost;
  }

  /** Records that are on their way, and routes that stand still. */
  get counts(): { readonly open: number; readonly stopped: number } {
    let open = 0;
    for (const { unsent, targets, name } of this.#parts.machine.all()) {
      if (name !== REDRIVE) open += unsent.size;
      for (const { inFlight = [] } of targets.values()) open += offsetsOf(inFlight).length;
    }
    return { open, stopped: this.#lost.size + this.#stopped().length };
  }

  /** Why the rejected records of a queue stay. */
  troubleOf(queue: string): string | undefined {
    return this.#lost.get(queue) ?? this.#stopped(queue)[0]?.trouble?.what;
  }

  #stopped(queue?: string): readonly RouteSender[] {
    const isOf = (sender: RouteSender): boolean => queue === undefined || sender.queue === queue;
    return [...this.#senders.values()].filter((sender) => sender.trouble !== undefined && isOf(sender));
  }

  // Dead letters.

  /** The Raft group that gets the rejected records of a queue. */
  #deadLettersOf({ name }: Queue): number | 'dropped' | { readonly trouble: string } | undefined {
    const { groupId, catalog } = this.#parts;
    const topic = catalog().topicOfGroup(groupId);
    if (topic === undefined) return undefined;
    const letters = this.#destinations.get(name) ?? deadLettersOf(topic.name, undefined);
    const destination = letters === false ? undefined : catalog().topic(letters);
    if (letters === false || (destination === undefined && this.#isDeleted(name))) return 'dropped';
    if (destination === undefined) return { trouble: `Topic "${letters}" does not exist: create it again.` };
    const { partition } = topic.partitions.find((placed) => placed.groupId === groupId)!;
    return destination.partitions[partition % destination.partitions.length]!.groupId;
  }

  #isDeleted(name: string): boolean {
    const { groupId, catalog } = this.#parts;
    return (
      catalog()
        .topicOfGroup(groupId)
        ?.queues?.some((queue) => queue.name === name) !== true
    );
  }

  #dropSoon(queue: Queue): void {
    if (this.#isDropping) return;
    this.#isDropping = true;
    const isDone = (): void => {
      this.#isDropping = false;
    };
    inBackground(this.#drop(queue).finally(isDone));
  }

  /** Settles rejected records without a dead letter: twice is as good as once. @returns how many. */
  async #drop({ name, unsent }: Queue): Promise<number> {
    const ranges = [...unsent].map((offset) => ({ first: offset, last: offset }));
    await this.#propose({ kind: 'skip', queue: name, ranges });
    return ranges.length;
  }

  /**
   * A person has decided about rejected records that cannot move.
   * @param isDropped False: those that may have arrived are sent again.
   * @returns how many records that were.
   */
  async decide(name: string, isDropped: boolean): Promise<number> {
    const stopped = this.#stopped(name).filter(({ trouble }) => isDropped || trouble!.isUndecided);
    const recalled = await Promise.all(stopped.map((sender) => sender.recall()));
    const queue = this.#parts.machine.get(name);
    if (!isDropped) return sumOf(recalled);
    return queue === undefined || (stopped.length === 0 && !this.#lost.has(name)) ? 0 : await this.#drop(queue);
  }

  /** Dead letters of a partition of jobs that nobody has sent back, in the next piece of this log. */
  async letters({ topic: name, queue, partition, from }: CallTypes['letters']): Promise<AnswerOf<'letters'>> {
    const { catalog, groupId, log, machine } = this.#parts;
    const redrive = machine.get(REDRIVE);
    if ([...(redrive?.targets.values() ?? [])].some(({ inFlight }) => inFlight !== undefined)) {
      throw new LogError('NOT_YET', 'Dead letters are on their way back to their topic.');
    }
    const topic = catalog().topic(name);
    const isRestored = topic?.queues?.find((known) => known.name === queue)?.firstOffsets !== undefined;
    const first = Math.max(from, log.reads.earliest);
    const outcome = await log.reads.read(first, WINDOW_BYTES);
    if (outcome.kind === 'at-tail' || outcome.kind === 'out-of-range') return { dead: [] };
    if (outcome.kind === 'trimmed') return { dead: [], next: first + 1 };
    if (outcome.kind !== 'batches') throw unreadable(first, outcome.kind);
    const dead = outcome.batches.flatMap((batch, at) =>
      [...(recordsOf(batch)?.values() ?? [])].flatMap((record): readonly Adopted[] => {
        const { offset } = record;
        const about = readDeadLetter(record);
        const isSentBack = redrive?.isDispatched(offset) === true && !redrive.unsent.has(offset);
        if (about?.topic !== name || about.queue !== queue || about.missing !== undefined || isSentBack) return [];
        const [topicId, origin, job] = about.origin.split('-').map(Number);
        const isOwn = (topicId === topic?.id || isRestored) && origin === partition && Number.isSafeInteger(job);
        if (!isOwn || offset < first) return [];
        const { deliveries, reason } = about;
        const [timeMs, share] = [outcome.appendTimes[at] ?? 0, keyHashOf(record.key)];
        return [{ offset: job!, timeMs, deliveries, share, reason, copy: { group: groupId, offset } }];
      }),
    );
    return { dead, next: outcome.nextOffset > first ? outcome.nextOffset : undefined };
  }

  #sender(queue: string, target: number): RouteSender {
    const key = `${queue} ${target}`;
    const sender = this.#senders.get(key) ?? new RouteSender(this.#parts, queue, target, this.#letterOf);
    this.#senders.set(key, sender);
    return sender;
  }

  #letterOf = (queue: Queue, offset: number, found: Found): NewRecord => {
    if (queue.name === REDRIVE) return sentBack(found);
    const { groupId, catalog } = this.#parts;
    const { id, name: topic, partitions } = catalog().topicOfGroup(groupId)!;
    const { partition } = partitions.find((placed) => placed.groupId === groupId)!;
    const { reason = '', deliveries = 0 } = queue.open.get(offset) ?? {};
    const headers = typeof found === 'string' ? [] : found.headers;
    const origin = jobIdOf({ offset, headers }, { topicId: id, partition });
    return deadLetter(found, { reason, deliveries, origin, topic, queue: queue.name });
  };

  async #propose(command: QueueCommand): Promise<void> {
    expectAppended(await this.#parts.log.propose(encodeQueueCommand(command)));
  }
}

/** A failure ends here: the next tick tries again, and troubleOf() names the cause. */
function inBackground(work: Promise<unknown>): void {
  work.catch((error: unknown) => {
    // Any other error is a broken invariant.
    if (!LogError.is(error)) throw error;
  });
}

function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
