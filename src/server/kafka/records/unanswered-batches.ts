/** Logs that a producer's retry can duplicate a batch that is stored, or may be stored, without an acknowledgment. */
import { shown } from '../../../protocol/index.ts';
import type { Call } from '../call.ts';

const WARNING = 'a Kafka producer got no acknowledgment for a batch that may be stored, so its retry can duplicate it';
/** KafkaJS does not name itself, and sends this version of Produce. */
const KAFKAJS_VERSION = 7;

export interface UnansweredBatch {
  readonly topic: string;
  readonly acks: number;
  readonly isIdempotent: boolean;
}

export function warnOfUnanswered(call: Call, { topic, acks, isIdempotent }: UnansweredBatch): void {
  const { api, warnings, clientId, software, version } = call;
  const mayBeKafkaJs = software.title === '' && version === KAFKAJS_VERSION;
  if (acks === 0 || (isIdempotent && !mayBeKafkaJs)) return;
  const advice = isIdempotent
    ? 'With KafkaJS, await each send(), and give each record a key or a partition.'
    : 'Make the producer idempotent.';
  warnings.warn(api.caller, `Client ${shown(clientId)} writes to topic ${topic}. ${advice}`, WARNING);
}
