/**
 * Recognizes a KafkaJS producer that can lose records: when a leader moves, its retry of a `send()` to several brokers
 * omits partitions. Older clients may use the same versions, so the result must decide nothing but a warning.
 */
import type { Envelope } from './wire/envelope.ts';
import type { Requests, Responses } from './wire/messages.ts';

/** KafkaJS sends ApiVersions only on its first connection. */
const VERSIONS: Partial<Record<keyof Requests, number>> = { ApiVersions: 2, Metadata: 6, Produce: 7 };

export const KAFKAJS_WARNING =
  'a producer looks like KafkaJS, which can silently lose records when a leader moves; connect it to kafka.sharedListen';

/** Follows one connection. */
export class KafkaJsHint {
  #isOtherClient = false;
  /** The topics that had several leaders in the latest metadata. */
  #spreadTopics = new Set<string>();

  /** @returns whether the response is one to KafkaJS for records of a topic with several leaders. */
  isAtRisk({ name, version }: Envelope, response: object): boolean {
    this.#isOtherClient ||= version !== (VERSIONS[name] ?? version);
    if (this.#isOtherClient) return false;
    if (name === 'Metadata') this.#spreadTopics = spreadTopicsOf(response);
    if (name !== 'Produce') return false;
    const { responses = [] } = response as Responses['Produce'];
    return responses.some((topic) => this.#spreadTopics.has(topic.name ?? ''));
  }
}

function spreadTopicsOf({ topics = [] }: Responses['Metadata']): Set<string> {
  const spread = topics.filter(({ partitions = [] }) => {
    const leaders = partitions.map(({ leaderId }) => leaderId).filter((id) => id !== -1);
    return new Set(leaders).size > 1;
  });
  return new Set(spread.flatMap(({ name }) => name ?? []));
}
