/**
 * Tells retention which streams of failed attempts are needed. It relocates those instead of
 * removing them by age. A stream is needed while one of its attempts belongs to a job that is unfinished or dead, or
 * has a history. Nothing is stored for this, and relocation.ts explains why a crash loses nothing.
 */
import type { Partition } from '../../../partition/index.ts';
import { isFinishedState, LogError } from '../../../protocol/index.ts';
import type { StreamOwner, StreamRole } from '../../streams/index.ts';
import { ATTEMPTS_TOPIC, attemptIn, jobsIn, newestOffsets, SEARCHED_MAX, topicIdIn } from '../attempts/index.ts';
import type { QueueContext } from '../context.ts';
import { type QueuePlace, withStoredHistory } from '../history/steps-topic.ts';
import { inspectJobs } from '../jobs/job-details.ts';
import { jobIdAt } from '../jobs/job-ids.ts';
import { queueIn } from '../settings/settings.ts';

/** How many streams one request to a queue's leader covers. */
const STREAMS_AT_ONCE = 100;

export class KeptAttempts implements StreamOwner {
  readonly waitsForMaxAge = true;
  readonly #context: QueueContext;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  areIn(topic: string): boolean {
    return topic === ATTEMPTS_TOPIC.name;
  }

  /** @throws LogError if the leader of a job's partition or of its history cannot be asked. */
  async rolesOf(name: string, streams: readonly string[]): Promise<ReadonlyMap<string, StreamRole>> {
    const { host } = this.#context;
    const reads = host.get(host.catalog.topic(name)!.partitions[0]!.groupId)?.reads;
    if (reads === undefined) throw new LogError('NOT_LEADER');
    const roles = new Map<string, StreamRole>(streams.map((stream) => [stream, 'leftover']));
    const byPlace = new Map<string, string[]>();
    for (const stream of streams) {
      const place = stream.slice(0, stream.lastIndexOf('/'));
      if (byPlace.get(place)?.push(stream) === undefined) byPlace.set(place, [stream]);
    }
    for (const all of byPlace.values()) {
      const [topic, { queue, partition }] = [host.catalog.topicById(topicIdIn(all[0]!)), jobsIn(all[0]!)];
      while (topic !== undefined && queueIn(topic, queue) !== undefined && all.length > 0) {
        const some = all.splice(0, STREAMS_AT_ONCE);
        const offsets = some.flatMap((stream) => jobsIn(stream).offsets);
        const kept = await this.#keptAmong({ topic, queue, partition }, offsets);
        for (const stream of some) {
          const ids = jobsIn(stream).offsets.flatMap((offset) =>
            kept.has(offset) ? jobIdAt(topic, partition, offset) : [],
          );
          if (ids.length > 0 && (await hasAttemptOf(reads, stream, ids))) roles.set(stream, 'needed');
        }
      }
    }
    return roles;
  }

  /** The queue is asked first and its history second, so a job that finishes meanwhile is not missed. */
  async #keptAmong(place: QueuePlace, offsets: readonly number[]): Promise<ReadonlySet<number>> {
    const { topic, queue, partition } = place;
    const jobs = await inspectJobs(this.#context, topic, partition, queue, offsets);
    const inQueue = jobs.filter(({ state, outcome }) => !isFinishedState(state) || outcome !== undefined);
    return new Set([
      ...inQueue.map(({ offset }) => offset),
      ...(await withStoredHistory(this.#context, place, offsets)),
    ]);
  }
}

/** A stream with more records than a reader searches is not kept, or a job that fails forever would fill the topic. */
async function hasAttemptOf(reads: Partition['reads'], stream: string, jobs: readonly string[]): Promise<boolean> {
  const name = Buffer.from(stream);
  const offsets = await newestOffsets(reads, name, SEARCHED_MAX + 1);
  if (offsets.length > SEARCHED_MAX) return false;
  for (const offset of offsets) {
    const stored = await reads.streamRecord(name, offset);
    if (stored !== undefined && jobs.some((job) => attemptIn(stored.record, job) !== undefined)) return true;
  }
  return false;
}
