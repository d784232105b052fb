/**
 * Logs that `retention.bytes` keeps fewer records of a topic than on Kafka. Kafka counts each batch as it was sent,
 * whereas a node stores some compressed batches uncompressed. Each topic is logged once.
 */
import type { AppendRequest, LedPartition } from '../../../api/index.ts';
import type { Logger } from '../../../base/env.ts';
import { isWorthKeeping } from '../../../partition/index.ts';
import type { AnyBatch } from '../../../protocol/hollow-batch.ts';
import { numberIn } from '../../../protocol/kafka-settings.ts';

const WARNING = 'retention.bytes keeps fewer records than on Kafka, because compressed batches are stored uncompressed';
/** A sample ends at this size, or earlier at a quarter of the limit, so that the warning precedes the first removal. */
const SAMPLE_BYTES_MAX = 16 * 1024 * 1024;
/** The least ratio of stored bytes to sent bytes that is logged. */
const FACTOR_MIN = 1.1;
const TOPICS_MAX = 10_000;

interface Sample {
  sentBytes: number;
  storedBytes: number;
  isLogged: boolean;
}

export interface StoredBatch extends Pick<AppendRequest<AnyBatch>, 'arrival'> {
  readonly topic: string;
  readonly sentBytes: number;
}

export class ExpandedBatches {
  readonly #logger: Logger;
  /** The present sample of each topic with a size limit, by topic id. */
  readonly #samples = new Map<number, Sample>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  add({ topicId, declared, takesHollow }: LedPartition, { topic, sentBytes, arrival }: StoredBatch): void {
    const limitBytes = limitIn(declared);
    if (limitBytes === undefined) return;
    const sample = this.#sampleOf(topicId);
    if (sample.isLogged) return;
    const isExpanded = arrival !== undefined && !(takesHollow && isWorthKeeping(arrival));
    sample.sentBytes += sentBytes;
    sample.storedBytes += isExpanded ? arrival.plain.length : sentBytes;
    if (sample.storedBytes < Math.min(SAMPLE_BYTES_MAX, limitBytes / 4)) return;
    const factor = sample.storedBytes / sample.sentBytes;
    this.#samples.set(topicId, { sentBytes: 0, storedBytes: 0, isLogged: factor >= FACTOR_MIN });
    if (factor < FACTOR_MIN) return;
    const advice = `To keep as many records as on Kafka, multiply its retention.bytes by ${factor.toFixed(1)}.`;
    this.#logger.warn({ topic, advice }, WARNING);
  }

  #sampleOf(topicId: number): Sample {
    const known = this.#samples.get(topicId);
    if (known !== undefined) return known;
    if (this.#samples.size >= TOPICS_MAX) this.#samples.delete(this.#samples.keys().next().value!);
    const sample = { sentBytes: 0, storedBytes: 0, isLogged: false };
    this.#samples.set(topicId, sample);
    return sample;
  }
}

/** The limit has an effect only while the topic's policy has `delete`. */
function limitIn(declared: LedPartition['declared']): number | undefined {
  const limit = declared?.['retention.bytes'];
  if (limit === undefined || declared?.['cleanup.policy']?.includes('delete') === false) return undefined;
  return numberIn('retention.bytes', limit);
}
