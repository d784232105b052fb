/** Records that name their topic, as those of outboxes and schedules do. With a handle, its codec applies. */

import type { Encoder } from '../records/codec.ts';
import type { NewRecord } from '../records/record.ts';
import type { NewJob } from './enqueue.ts';

/** The name of a topic, or a handle from client.topic() or client.queue(). */
export type TopicOrName =
  | string
  | { readonly name: string; append(record: never): unknown }
  | { readonly name: string; enqueue(job: never): unknown };

/** The values that a handle's codec takes. `Plain` is the type for a topic that is given by name. */
export type ValueOf<T, Plain> = T extends { append(record: NewRecord<infer In, infer _Key>): unknown }
  ? In
  : T extends { enqueue(job: NewJob<infer In, infer _Key>): unknown }
    ? In
    : Plain;
export type KeyOf<T, Plain> = T extends { append(record: NewRecord<infer _In, infer Key>): unknown }
  ? Key
  : T extends { enqueue(job: NewJob<infer _In, infer Key>): unknown }
    ? Key
    : Plain;

export interface TypedTopic {
  readonly name: string;
  readonly codec: Encoder<unknown, unknown>;
  /** The cluster of the handle's client. Undefined until that client has connected. */
  readonly clusterId: string | undefined;
}

/** A topic or a queue. Outboxes and schedules encode its records themselves. */
export abstract class Handle {
  abstract typedTopic(): TypedTopic;
}

/** @returns undefined for anything but a handle. */
export function typedTopicOf(handle: unknown): TypedTopic | undefined {
  return handle instanceof Handle ? handle.typedTopic() : undefined;
}
