/**
 * Checks of each DATA message before the application gets its records: it continues where the last one ended, its
 * batches have no gap that the node did not announce, and every byte matches the producer's checksum.
 */
import {
  type Bytes,
  type Crc32c,
  type DataMessage,
  LogError,
  splitBatches,
  type TopicInfo,
  verifyBatch,
} from '../../protocol/index.ts';

export interface ReceivedBatch {
  /** One whole plain record batch, with a verified checksum. */
  readonly bytes: Bytes;
  /** First offset that is new to the consumer; the batch may begin below it. */
  readonly fromOffset: number;
  /**
   * One past its last offset, and for the last batch of a message also past the records that compaction removed after
   * it.
   */
  readonly nextOffset: number;
  /** Term of the leader that appended it. */
  readonly term: number;
  /** The append time in ms since the epoch. */
  readonly appendTime: number | undefined;
  /** Whether an empty value without a mark is a tombstone. Undefined unless the topic is compacted. */
  readonly isEmptyNull?: boolean | undefined;
}

/** @throws LogError CRC for damaged bytes, INVALID for anything that is not the continuation of `position`. */
export function checkData(
  message: Pick<DataMessage, 'fromOffset' | 'nextOffset' | 'compacted' | 'filtered' | 'appendTimes'>,
  payload: Uint8Array,
  position: number,
  crc32c: Crc32c,
  expand?: (batch: Uint8Array) => Uint8Array,
  topic?: TopicInfo,
): ReceivedBatch[] {
  if (message.fromOffset !== position) {
    throw discontinuity(`records from offset ${message.fromOffset} came where ${position} was next`, position);
  }
  const mayHaveHoles = message.compacted || message.filtered;
  const isEmptyNull = topic?.compaction && topic.compactionOptions?.keepsEmpty !== true;
  const received: ReceivedBatch[] = [];
  let expected = position;
  for (const sent of splitBatches(payload)) {
    const { baseOffset, lastOffsetDelta, leaderEpoch: term } = verifyBatch(sent, crc32c);
    const nextOffset = baseOffset + lastOffsetDelta + 1;
    const isFirst = received.length === 0;
    const continues = isFirst ? baseOffset <= expected : baseOffset === expected;
    if (!(continues || (mayHaveHoles && baseOffset > expected)) || nextOffset <= expected) {
      throw discontinuity(
        `a batch of offsets ${baseOffset} to ${nextOffset} came where ${expected} was next`,
        position,
      );
    }
    const appendTime = message.appendTimes?.[received.length];
    const bytes = (expand?.(sent) ?? sent) as Bytes;
    received.push({ bytes, fromOffset: Math.max(expected, baseOffset), nextOffset, term, appendTime, isEmptyNull });
    expected = nextOffset;
  }
  if (mayHaveHoles ? message.nextOffset < expected : message.nextOffset !== expected) {
    throw discontinuity(`records up to ${expected} came with ${message.nextOffset} as next offset`, position);
  }
  // Includes the records that compaction removed after the last batch, so that client and node agree on the position.
  const last = received.at(-1);
  if (last !== undefined) received[received.length - 1] = { ...last, nextOffset: message.nextOffset };
  return received;
}

function discontinuity(what: string, offset: number): LogError {
  return new LogError('INVALID', `The node broke the order of the log: ${what}.`, { details: { offset } });
}
