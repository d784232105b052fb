/**
 * Idempotent appends whose sequence counts the requests to one stream, as for Durable Streams. It starts at 0 again
 * when the stream no longer exists.
 *
 * A partition knows only producer ids, so a producer gets a new id, a generation, for each stream that has had the
 * name. The id cannot contain the offset at which the stream begins, because the first append creates the stream.
 * It contains the last offset of the previous generation instead, so the generations form a chain.
 *
 * The generation is chosen regardless of the request's sequence, and only the end of the chain takes appends. Otherwise
 * a sequence that continues a deleted stream would be accepted, and all lower ones would count as duplicates.
 */
import { crc32c } from '../../partition/index.ts';
import { encodeRecordBatch, LogError, type ProducerTuple, type StreamEnds } from '../../protocol/index.ts';
import type { AppendRequest, AppendResult } from '../api.ts';
import { scopedProducer } from './cluster-producers.ts';

interface Log {
  append(request: AppendRequest): Promise<AppendResult>;
  streamEnds(topic: string, stream: string): Promise<StreamEnds | undefined>;
}

/** A version that no stream has. Duplicates are recognized before the condition is checked, so only they pass it. */
export const ONLY_DUPLICATES: number = Number.MAX_SAFE_INTEGER;

const GENERATIONS_MAX = 100;
const ATTEMPTS_MAX = 100;

interface ProducerAppend {
  readonly topic: string;
  readonly stream: string;
  readonly producer: ProducerTuple;
  readonly request: AppendRequest;
}

interface Generation {
  readonly id: string;
  readonly nextSequence: number;
  /** The offset of its last request. */
  readonly offset: number;
}

export async function appendOnce(log: Log, append: ProducerAppend): Promise<AppendResult> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const result = await tryAppend(log, append);
    if (result !== undefined) return result;
  }
  throw new LogError('OVERLOADED', 'The stream changed during each attempt.', { details: { retryAfterMs: 100 } });
}

/** Returns undefined if the stream or the producer changed meanwhile, and nothing was appended. */
async function tryAppend(log: Log, append: ProducerAppend): Promise<AppendResult | undefined> {
  const { topic, stream, request } = append;
  const chain = await generationsOf(log, append);
  if (chain === undefined) return undefined;
  const last = chain.at(-1);
  // The stream is read after the chain: if it does not have a request that was seen there, it never will.
  const ends = last && (await log.streamEnds(topic, stream));
  // A batch that was sent to another node must not be changed by the next attempt.
  const batch = new Uint8Array(request.batch);
  if (last !== undefined && ends !== undefined && (ends.origin ?? ends.began) <= last.offset) {
    const ifVersion = request.ifVersion ?? { began: ends.began };
    return await log.append({ ...request, batch, producer: tupleOf(append, last.id), ifVersion }).catch((error) => {
      if (request.ifVersion === undefined && LogError.is(error) && error.code === 'VERSION_CONFLICT') return undefined;
      throw error;
    });
  }
  if (last !== undefined && (await nextSequenceOf(log, append, last.id)) !== last.nextSequence) return undefined;
  if (chain.length === GENERATIONS_MAX) {
    const what = `This producer has written to ${GENERATIONS_MAX} deleted streams of this name. Raise Producer-Epoch.`;
    throw new LogError('SEQUENCE_GAP', what);
  }
  const received = append.producer.sequence;
  if (received > 0) {
    throw new LogError('SEQUENCE_GAP', `Sequence 0 was expected, not ${received}.`, {
      details: { expected: 0, received },
    });
  }
  const result = await log.append({ ...request, batch, producer: tupleOf(append, idAfter(append, last)) });
  // The generation exists after all, and may belong to a deleted stream.
  return result.isDuplicate ? undefined : result;
}

/**
 * The generations of the producer's epoch, oldest first. Undefined: the producer has appended meanwhile.
 * @throws LogError PRODUCER_FENCED
 */
async function generationsOf(log: Log, append: ProducerAppend): Promise<readonly Generation[] | undefined> {
  const chain: Generation[] = [];
  while (chain.length < GENERATIONS_MAX) {
    const id = idAfter(append, chain.at(-1));
    const nextSequence = await nextSequenceOf(log, append, id);
    if (nextSequence === 0) break;
    const { baseOffset: offset } = await probe(log, append, id, nextSequence - 1);
    // A partition remembers only the offsets of a producer's latest requests.
    if (offset === undefined) return undefined;
    chain.push({ id, nextSequence, offset });
  }
  return chain;
}

/**
 * Returns the next sequence number, which the partition reports when it refuses a gap. It is 0 if the partition does
 * not know the id in this epoch.
 */
async function nextSequenceOf(log: Log, append: ProducerAppend, id: string): Promise<number> {
  try {
    await probe(log, append, id, Number.MAX_SAFE_INTEGER);
  } catch (error) {
    if (LogError.is(error) && error.code === 'SEQUENCE_GAP') return Number(error.details.expected);
    throw error;
  }
  throw new LogError('INTERNAL', 'A partition accepted a gap in the sequence of a producer.');
}

/** Asks the partition about a sequence with an empty record, which is never appended. */
function probe(log: Log, append: ProducerAppend, id: string, sequence: number): Promise<AppendResult> {
  const producer = { ...tupleOf(append, id), sequence };
  const batch = encodeRecordBatch([{ key: Buffer.from(append.stream), value: new Uint8Array(0) }], {
    nowMs: 0,
    crc32c,
  });
  return log.append({ ...append.request, batch, producer, ifVersion: ONLY_DUPLICATES });
}

function idAfter({ stream, producer }: ProducerAppend, previous: Generation | undefined): string {
  return scopedProducer(producer, `stream ${previous?.offset ?? 'first'} ${stream}`).id;
}

function tupleOf({ producer }: ProducerAppend, id: string): ProducerTuple {
  return { ...producer, id, countsBatches: true };
}
