/**
 * Idempotent appends to /v1/topics/{topic}/streams/{stream}. As for Durable Streams, Producer-Seq counts the requests
 * to one stream, and starts at 0 again when the stream is deleted and its name is reused.
 *
 * A partition knows only producer ids, so each stream gets an id of its own. That id cannot contain the offset at which
 * the stream begins, because the first append creates the stream. It contains a generation instead: if an append looks
 * like a duplicate, but everything under that id went to an earlier stream of the name, the next generation is tried.
 */
import type { AppendRequest, AppendResult, BrokerApi } from '../../broker/index.ts';
import { LogError, type ProducerTuple } from '../../protocol/index.ts';
import { idOf } from './values.ts';

/** A version that no stream has. Duplicates are recognized before the condition is checked, so only they pass it. */
export const ONLY_DUPLICATES: number = Number.MAX_SAFE_INTEGER;

const GENERATIONS_MAX = 100;

export async function appendOnce(
  broker: BrokerApi,
  { topic, stream }: { readonly topic: string; readonly stream: string },
  request: AppendRequest,
  given: ProducerTuple,
): Promise<AppendResult> {
  for (let generation = 0; generation < GENERATIONS_MAX; generation += 1) {
    const producer = { ...given, id: idOf(`stream ${generation} ${stream} ${given.id}`), countsBatches: true };
    const result = await broker.append({ ...request, producer });
    if (!result.isDuplicate) return result;
    const began = (await broker.streamEnds(topic, stream))?.began;
    if (began === undefined) continue;
    if (result.baseOffset !== undefined && result.baseOffset >= began) return result;
    // The offset of an older request may be forgotten, but never that of the producer's last one.
    const sequence = (result.nextSequence ?? producer.sequence + 1) - 1;
    const last = await broker.append({ ...request, producer: { ...producer, sequence }, ifVersion: ONLY_DUPLICATES });
    if (last.baseOffset === undefined || last.baseOffset >= began) return { ...result, baseOffset: undefined };
  }
  const what = `This producer has written to ${GENERATIONS_MAX} deleted streams of this name. Raise Producer-Epoch.`;
  throw new LogError('SEQUENCE_GAP', what);
}
