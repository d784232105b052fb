/**
 * Warns when a job that has already completed runs again and finds its old steps. That happens in a queue that was
 * created again, because workers keep the steps of a queue with history.
 */
import { historyStreamOf } from '../../protocol/index.ts';
import type { Stream, StreamHost } from '../stream/stream.ts';

/** The start of a history record, as nodes write it. */
const COMPLETED = '{"outcome":"completed"';
/** The queues that each client is checking, or has warned of. */
const covered = new WeakMap<object, Set<string>>();

/**
 * The job does not wait for this check, which never rejects.
 * @param open Opens a stream of the steps topic.
 */
export async function warnIfRepeated(
  { platform, requests }: Pick<StreamHost, 'platform' | 'requests'>,
  { topic, queue, id }: { readonly topic: string; readonly queue: string; readonly id: string },
  open: (name: string) => Pick<Stream<Uint8Array>, 'read'>,
): Promise<void> {
  const place = `queue "${queue}" of topic "${topic}"`;
  const places = covered.get(requests) ?? new Set();
  covered.set(requests, places);
  if (places.has(place)) return;
  places.add(place);
  // open() throws for an id that leaves no room for the name of its history.
  const check = async (): Promise<boolean> => hasCompleted(open(historyStreamOf(queue, id)), platform.clock.nowMs());
  // If the history cannot be read, the next such job is checked.
  if (!(await check().catch(() => false))) {
    places.delete(place);
    return;
  }
  platform.warn(
    `logdrive: Job ${id} has already completed in an earlier ${place}, so it skips its steps, as do the other jobs ` +
      'of that queue. To run their steps again, give the queue a new name.',
  );
}

/** @param untilMs Excludes the completion of the running attempt, which a slow read may find. */
async function hasCompleted(history: Pick<Stream<Uint8Array>, 'read'>, untilMs: number): Promise<boolean> {
  for await (const { value, timestamp } of history.read({ follow: false })) {
    const start = new TextDecoder().decode(value.subarray(0, COMPLETED.length));
    if (start === COMPLETED && timestamp <= untilMs) return true;
  }
  return false;
}
