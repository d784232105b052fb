/**
 * How far this client's acknowledged appends reach in each partition. A follower learns of a commit after the producer
 * does, so the tail that it reports to a reader can lack them. A tail here never exceeds the committed one, unless the
 * log has lost records; recheck() corrects that.
 */
import { type AckMessage, lastOffsetOf } from '../../protocol/index.ts';

/** The topic with the oldest append is forgotten first. */
const TOPICS_MAX = 10_000;

interface Partition {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
}

interface AckedTail {
  readonly topicId: number;
  tail: number;
}

export class AckedTails {
  readonly #topics = new Map<string, Map<number, AckedTail>>();
  /** The partition of the last ack, and its entry in #topics. The next ack is usually for the same one. */
  #lastRef: Partition | undefined;
  #last: AckedTail | undefined;

  onAck(ref: Partition, ack: AckMessage): void {
    if (ref !== this.#lastRef || this.#last === undefined) this.#last = this.#use(ref);
    this.#lastRef = ref;
    this.#last.tail = Math.max(this.#last.tail, tailAfter(ack));
  }

  #use({ topic, topicId, partition }: Partition): AckedTail {
    const tails = this.#topics.get(topic) ?? new Map<number, AckedTail>();
    if (topic !== this.#lastRef?.topic) {
      this.#topics.delete(topic);
      this.#topics.set(topic, tails);
      if (this.#topics.size > TOPICS_MAX) this.#topics.delete(this.#topics.keys().next().value!);
    }
    if (tails.get(partition)?.topicId !== topicId) tails.set(partition, { topicId, tail: 0 });
    return tails.get(partition)!;
  }

  /** Returns 0 if there was no append. */
  of({ topic, topicId, partition }: Partition): number {
    const known = this.#topics.get(topic)?.get(partition);
    return known?.topicId === topicId ? known.tail : 0;
  }

  /** Lowers a tail to the result of a linearizable request, unless an ack raises it meanwhile. */
  async recheck(ref: Partition, committedTail: () => Promise<number>): Promise<void> {
    const before = this.of(ref);
    const tail = await committedTail();
    if (tail >= before || this.of(ref) !== before) return;
    this.#topics.get(ref.topic)!.get(ref.partition)!.tail = tail;
  }
}

function tailAfter(ack: AckMessage): number {
  if (ack.jobs === undefined) return (lastOffsetOf(ack) ?? -1) + 1;
  // A job whose name was taken has no record of its own. Each id ends with an offset.
  return Math.max(...ack.jobs.map(({ id }) => Number(id?.split('-').at(-1) ?? -1))) + 1;
}
