/**
 * Where the jobs of deleted queues end in a partition. The next queue of the same name continues there, so it repeats
 * no job of the deleted queue, and misses no job that was enqueued after the deletion.
 *
 * An end is the start of an empty archive, so snapshots contain it, and it holds back no retention. The next deletion
 * of that name replaces it, and a partition keeps the newest ENDS_MAX. A copy imports the ends of its source, and
 * stores none for its own deletions, which are those of an import. queue-start.ts refuses a queue whose start is
 * unknown.
 *
 * Crash argument: the end is committed before its queue is closed, so a leader that finds the deleted queue finds its
 * end too, or stores one. That leader takes the tail at its election, because it has started no job of the queue.
 */
import { expectAppended } from '../../../broker/leaders/leader-requests.ts';
import type { TopicLog } from '../../../node/index.ts';
import { QUEUES_PER_TOPIC_MAX, type QueueEnd } from '../../../protocol/index.ts';
import { END_PREFIX, encodeQueueCommand, type Queue, type QueueCommand, type Queues } from '../machine/index.ts';

const ENDS_MAX = QUEUES_PER_TOPIC_MAX;

export class QueueEnds {
  readonly #machine: Queues;
  readonly #log: TopicLog;
  readonly #tailAtElection: number;
  /** The tail at which this leader has stopped each deleted queue, until its end is stored. */
  readonly #stoppedAt = new Map<string, number>();

  constructor(machine: Queues, log: TopicLog) {
    this.#machine = machine;
    this.#log = log;
    this.#tailAtElection = log.reads.tail;
  }

  /** The first offset after the jobs of the last deleted queue of this name, or undefined if that is unknown. */
  get(name: string): number | undefined {
    return this.#machine.get(END_PREFIX + name)?.next;
  }

  get isEmpty(): boolean {
    return this.#all().length === 0;
  }

  /** The ends of the queues that have not been created again, oldest first. */
  list(): readonly QueueEnd[] {
    return this.#all()
      .toSorted((a, b) => a.id - b.id)
      .map(({ name, next }) => ({ queue: name.slice(END_PREFIX.length), next }))
      .filter(({ queue }) => this.#machine.get(queue) === undefined);
  }

  /** Skips the end if a queue has its name, because store() would take it for the end of that queue. */
  async import({ queue, next }: QueueEnd): Promise<void> {
    if (this.#machine.get(queue) === undefined) await this.#replace(queue, Math.min(next, this.#log.reads.tail));
  }

  /** Reports that a queue has begun to dispatch jobs. */
  onStarted(name: string): void {
    this.#stoppedAt.delete(name);
  }

  /**
   * Reports that a queue which has run in this term is deleted.
   * @param tailAtExpiry The jobs from there on are left to the next queue, unless that would repeat a settled job.
   */
  onDeleted(queue: Queue, tailAtExpiry: number | undefined): void {
    if (this.#stoppedAt.has(queue.name)) return;
    let end = this.#log.reads.tail;
    while (tailAtExpiry !== undefined && end > tailAtExpiry && !queue.isSettled(end - 1)) end -= 1;
    this.#stoppedAt.set(queue.name, end);
  }

  /** Stores the end of a deleted queue, unless that has been done. */
  async store({ name, id }: Queue): Promise<void> {
    if ((this.#machine.get(END_PREFIX + name)?.id ?? 0) <= id) {
      await this.#replace(name, this.#stoppedAt.get(name) ?? this.#tailAtElection);
    }
    this.#stoppedAt.delete(name);
  }

  /** Lets the next queue of this name start at the first record. */
  async rewind(name: string): Promise<void> {
    if (this.get(name) !== undefined) await this.#propose({ kind: 'narrow', queue: END_PREFIX + name, before: 0 });
  }

  async forget(name: string): Promise<void> {
    if (this.get(name) !== undefined) await this.#propose({ kind: 'close', queue: END_PREFIX + name });
  }

  async #replace(name: string, next: number): Promise<void> {
    const queue = END_PREFIX + name;
    const others = this.#all().filter((other) => other.name !== queue);
    const oldest = others.sort((a, b) => b.id - a.id).slice(ENDS_MAX - 1);
    await Promise.all([
      ...oldest.map((other) => this.#propose({ kind: 'close', queue: other.name })),
      this.forget(name),
      this.#propose({ kind: 'open', queue, next }),
    ]);
  }

  #all(): readonly Queue[] {
    return [...this.#machine.all()].filter(({ name }) => name.startsWith(END_PREFIX));
  }

  async #propose(command: QueueCommand): Promise<void> {
    expectAppended(await this.#log.propose(encodeQueueCommand(command)));
  }
}
