/**
 * The producer ids under which the cluster itself appends: delayed records, committed outbox records, dead letters and
 * redriven jobs. A partition knows a producer by its id alone, so a client that appended under such an id would turn
 * the cluster's next records into duplicates. The ids are therefore reserved, and no secret.
 */

import { createHash } from 'node:crypto';
import { slotOf } from '../../partition/index.ts';
import type { ProducerTuple } from '../../protocol/index.ts';

/** Matches two small 64-bit numbers, the first not 0. A random id matches with a probability of 2^-56. */
const RESERVED = /^0{8}(?!0{8})[0-9a-f]{8}0{6}[0-9a-f]{10}$/;

/**
 * @param groupId The Raft group whose leader sends.
 * @param queueId The work queue whose records it sends. 0 for a partition of `.later`, which has no queues.
 */
export function clusterProducerId(groupId: number, queueId = 0): string {
  return [groupId, queueId].map((number) => number.toString(16).padStart(16, '0')).join('');
}

export function isClusterProducer(producer: ProducerTuple | undefined): boolean {
  return producer !== undefined && producer.id[0] === '0' && RESERVED.test(producer.id);
}

/** Whether the producer publishes committed transactions. Such a producer is also one of the cluster's. */
export function isSlotProducer(producer: ProducerTuple | undefined): boolean {
  return producer !== undefined && slotOf(producer.id) !== undefined;
}

/** Returns the producer with an id that is unique to the scope. */
export function scopedProducer(producer: ProducerTuple, scope: string): ProducerTuple {
  return { ...producer, id: createHash('sha256').update(`${scope}\0${producer.id}`).digest('hex').slice(0, 32) };
}

/** Replaces a reserved producer id in a client's request. The request is still deduplicated. */
export function withClientProducer<Request extends { readonly producer: ProducerTuple | undefined }>(
  request: Request,
): Request {
  if (!isClusterProducer(request.producer)) return request;
  return { ...request, producer: scopedProducer(request.producer!, 'client') };
}
