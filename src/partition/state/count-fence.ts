/**
 * Keeps the order of a key when partitions are added. An append names the partition count by which its keys were
 * placed. A *count fence* is an entry with the topic's new count, after which the partition refuses lower counts.
 *
 * Invariant: no batch follows a fence with a higher count than the batch has named.
 *
 * Crash argument: a leader checks the count only of a batch that its log lacks, committed or not. It refuses the batch
 * by appending a fence, and answers when that fence is committed. So no earlier attempt precedes the fence, and every
 * later leader refuses a delayed attempt, however old its catalog is. The sender may then place the records again. If
 * the answer is lost, a retry gets the same refusal. A batch that precedes the fence is acknowledged as a duplicate.
 *
 * Groups and ordered queues fence the earlier partitions before they take the tails for which an added partition waits.
 * Those tails therefore cover every record that was placed by an earlier count.
 *
 * The entry is the ordinary fence of a reserved producer, with one epoch per count. It expires with that producer, and
 * the leader's catalog decides from then on.
 *
 * From GROWTHS_LEVEL on, the fence of a growth also *marks* the log. The producer table then knows how many records of
 * each producer precede the mark, and keeps that after the fence has expired. A producer with an id has the mark
 * committed before it places a record by the new count. So its records before the mark are exactly those that it has
 * placed by an earlier count, and a process that has yet to send them would place them differently: it is refused.
 */
import type { ProducerTuple } from '../../../storage/index.ts';

/** The id that broker/appends/cluster-producers.ts reserves for the Raft group 2^32 - 1, which no cluster reaches. */
const FENCE_ID = '00000000ffffffff0000000000000000';

/** The sequence number of a fence that marks the log. */
const MARKING = 1;

/** The part of the producer table that knows the fences. */
interface Epochs {
  readonly markedCount: number;
  check(producer: ProducerTuple, count: number): { readonly kind: string };
  epochOf(id: string): number | undefined;
  committedEpochOf(id: string): number | undefined;
}

/** The producer in the header of a count fence. */
export function countFenceOf(partitions: number, marks = false): ProducerTuple {
  return { id: FENCE_ID, epoch: partitions, sequence: marks ? MARKING : 0 };
}

/**
 * The producer of the next fence for at least this many partitions. A sender with an old catalog must not lower the
 * count. A fence that repeats a marking one marks too, so that the producer's sequence number never goes back.
 */
export function nextFenceIn(producers: Epochs, partitions: number, marks: boolean): ProducerTuple {
  const count = Math.max(partitions, fencedCountIn(producers));
  const isMarked = producers.markedCount >= count || producers.check(countFenceOf(count, true), 1).kind === 'new';
  return countFenceOf(count, marks || isMarked);
}

/** The partition count with which an entry of this producer marks the log, or 0 if it does not. */
export function countMarkedBy({ id, epoch, sequence }: ProducerTuple): number {
  return sequence === MARKING && id === FENCE_ID ? epoch : 0;
}

/** The count of the last fence in the log, committed or not, or 0 if there is none. */
export function fencedCountIn(producers: Epochs): number {
  return producers.epochOf(FENCE_ID) ?? 0;
}

/** The count of the last committed fence, or 0 if there is none. */
export function committedCountIn(producers: Epochs): number {
  return producers.committedEpochOf(FENCE_ID) ?? 0;
}
