/**
 * Warns when a job that has already completed runs again and finds its old steps. That happens in a queue that was
 * created again, because workers keep the steps of a queue with history.
 */
import { historyStreamOf, LogError } from '../../protocol/index.ts';
import type { Stream, StreamHost } from '../stream/stream.ts';

/** The start of a history record, as nodes write it. */
const COMPLETED = '{"outcome":"completed"';
/** The queues of which each client has warned. */
const warned = new WeakMap<object, Set<string>>();

/** @param open Opens a stream of the steps topic. */
export async function warnIfRepeated(
  { platform, requests }: Pick<StreamHost, 'platform' | 'requests'>,
  { topic, queue, id }: { readonly topic: string; readonly queue: string; readonly id: string },
  open: (name: string) => Pick<Stream<Uint8Array>, 'read'>,
): Promise<void> {
  const place = `queue "${queue}" of topic "${topic}"`;
  const places = warned.get(requests) ?? new Set();
  warned.set(requests, places);
  if (places.has(place) || !(await hasCompleted(open(historyStreamOf(queue, id)))) || places.has(place)) return;
  places.add(place);
  platform.warn(
    `logdrive: Job ${id} has already completed in an earlier ${place}, so it skips its steps, as do the other jobs ` +
      'of that queue. To run their steps again, give the queue a new name.',
  );
}

async function hasCompleted(history: Pick<Stream<Uint8Array>, 'read'>): Promise<boolean> {
  try {
    for await (const { value } of history.read({ follow: false })) {
      if (new TextDecoder().decode(value.subarray(0, COMPLETED.length)) === COMPLETED) return true;
    }
  } catch (error) {
    // A warning must not fail the job. The next such job is checked again.
    if (!LogError.is(error)) throw error;
  }
  return false;
}
