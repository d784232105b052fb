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
 */
import type { ProducerTuple } from '../../../storage/index.ts';
import type { ProducerTable } from './producer-table.ts';

/** The id that broker/cluster-producers.ts reserves for the Raft group 2^32 - 1, which no cluster reaches. */
const FENCE_ID = '00000000ffffffff0000000000000000';

/** The producer in the header of a count fence. */
export function countFenceOf(partitions: number): ProducerTuple {
  return { id: FENCE_ID, epoch: partitions, sequence: 0 };
}

/** The count of the last fence in the log, committed or not, or 0 if there is none. */
export function fencedCountIn(producers: ProducerTable): number {
  return producers.epochOf(FENCE_ID) ?? 0;
}

/** The count of the last committed fence, or 0 if there is none. */
export function committedCountIn(producers: ProducerTable): number {
  return producers.committedEpochOf(FENCE_ID) ?? 0;
}
