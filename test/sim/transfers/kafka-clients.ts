/** The real clients that Kafka's pipelines imitate (docs/kafka-transactions.md#after-an-abort). */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import type { Software, Versions } from '../kafka/kafka-client.ts';

/**
 * - Java 4 adds nothing explicitly, and gets its next epoch from each EndTxn (KIP-890).
 * - Java 3 cannot be used after its abort has failed with INVALID_TXN_STATE. It raises its epoch after a failed batch.
 * - librdkafka raises its epoch after UNKNOWN_PRODUCER_ID (KIP-360), unless AddOffsetsToTxn has got that error.
 * - KafkaJS never raises its epoch, and uses the sequence numbers of a failed batch again.
 * - @platformatic/kafka never raises its epoch either, and skips the sequence numbers of a failed batch.
 * - aiokafka never raises its epoch, and repeats each request until it has a response.
 */
export type ClientKind = 'Java 4' | 'Java 3' | 'librdkafka' | 'KafkaJS' | '@platformatic/kafka' | 'aiokafka';

export interface ClientTraits {
  readonly versions: Versions;
  readonly software?: Software;
  /** The error code that the manual promises for a successful abort that ends the epoch. */
  readonly afterAbort: number;
  /** Whether `kafka.afterAbort=continue` lets it keep its epoch. */
  readonly mayKeepEpoch?: true;
  /** It never raises its epoch, and has one batch in flight for each partition. */
  readonly isPlain?: true;
}

/** The versions with transactional ids, the producer's own epoch (KIP-360), and the member (KIP-447). */
const OLDER: Versions = {
  Produce: [3, 11],
  FindCoordinator: [1, 3],
  InitProducerId: [3, 4],
  TxnOffsetCommit: [3, 4],
  EndTxn: [0, 4],
  OffsetFetch: [7, 7],
};

const OLDEST: Versions = { ...OLDER, InitProducerId: [0, 1], TxnOffsetCommit: [0, 1], OffsetFetch: [2, 4] };
const PLAIN = { afterAbort: CODES.NONE, mayKeepEpoch: true, isPlain: true } as const;

export const CLIENTS: Readonly<Record<ClientKind, ClientTraits>> = {
  'Java 4': {
    versions: { ...OLDER, Produce: [12, 12], TxnOffsetCommit: [5, 5], EndTxn: [5, 5] },
    software: { clientSoftwareName: 'apache-kafka-java', clientSoftwareVersion: '4.1.0' },
    afterAbort: CODES.NONE,
  },
  'Java 3': {
    versions: OLDER,
    software: { clientSoftwareName: 'apache-kafka-java', clientSoftwareVersion: '3.9.1' },
    afterAbort: CODES.INVALID_TXN_STATE,
    mayKeepEpoch: true,
  },
  librdkafka: {
    versions: { ...OLDER, TxnOffsetCommit: [3, 3], EndTxn: [0, 1] },
    software: { clientSoftwareName: 'librdkafka', clientSoftwareVersion: '2.12.0' },
    afterAbort: CODES.UNKNOWN_PRODUCER_ID,
  },
  KafkaJS: { ...PLAIN, versions: OLDEST },
  '@platformatic/kafka': {
    ...PLAIN,
    versions: OLDER,
    software: { clientSoftwareName: 'platformatic-kafka', clientSoftwareVersion: '2.15.0' },
  },
  aiokafka: { ...PLAIN, versions: OLDEST },
};
