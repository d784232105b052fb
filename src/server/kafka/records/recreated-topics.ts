/**
 * Logs that the consumer on a connection continues at its old offset in a topic that was deleted and created again.
 * Such a fetch succeeds, so this warning is the only sign that the consumer skips records.
 */
import type { BrokerApi, ReadablePartition } from '../../../api/index.ts';
import { shown } from '../../../protocol/index.ts';
import type { Warnings } from '../warnings.ts';

const WARNING = 'a Kafka consumer reads a topic that was deleted, so it can skip records of a new topic with that name';
const ADVICE = 'Restart it, and reset any offsets that it stores itself.';
/** How many topics a connection remembers by name. */
const TOPICS_MAX = 1_000;

interface FetchCall {
  readonly api: Pick<BrokerApi, 'caller'>;
  readonly warnings: Warnings;
  readonly clientId: string;
}

export class RecreatedTopics {
  /** The id that each topic had when the connection last got a page of it. */
  readonly #topicIds = new Map<string, number>();

  onPage({ api, warnings, clientId }: FetchCall, offset: number, { topic, topicId, log }: ReadablePartition): void {
    const known = this.#topicIds.get(topic);
    if (known === topicId) return;
    if (known !== undefined && offset > log.earliest) {
      warnings.warn(api.caller, `Client ${shown(clientId)} reads topic ${topic}. ${ADVICE}`, WARNING);
    }
    if (known !== undefined || this.#topicIds.size < TOPICS_MAX) this.#topicIds.set(topic, topicId);
  }
}
