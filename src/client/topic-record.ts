/** Records that name their topic, as those of outboxes and schedules do. With a topic handle, its codec applies. */
import type { Encoder } from './records/codec.ts';
import type { NewRecord } from './records/record.ts';
import { ClientTopic } from './topic.ts';

/** The name of a topic, or a handle from client.topic(). */
export type TopicOrName = string | { readonly name: string; append(record: never): unknown };

/** The values that a handle's codec takes. `Plain` is the type for a topic that is given by name. */
export type ValueOf<T, Plain> = T extends { append(record: NewRecord<infer In, infer _Key>): unknown } ? In : Plain;
export type KeyOf<T, Plain> = T extends { append(record: NewRecord<infer _In, infer Key>): unknown } ? Key : Plain;

export interface TypedTopic {
  readonly name: string;
  readonly codec: Encoder<unknown, unknown>;
}

/** @returns undefined for anything but a topic handle. */
export function typedTopicOf(topic: unknown): TypedTopic | undefined {
  return topic instanceof ClientTopic ? { name: topic.name, codec: ClientTopic.encoderOf(topic) } : undefined;
}
