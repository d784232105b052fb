/**
 * Keeps history from filling the stream tables, which would stop steps, delayed records and outboxes. When the steps
 * topics of queues with history exceed their share of a node's memory, each leader among them deletes its part of the
 * excess: the oldest streams of finished jobs.
 */
import { Background } from '../../../base/background.ts';
import { recordsOf } from '../../../broker/stored-records.ts';
import { type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import type { Partition } from '../../../partition/index.ts';
import { isFinishedState, MARKER_HEADER, stepsTopicOf } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { inspectJobs } from '../job-details.ts';
import { findJob } from '../job-ids.ts';
import { queueIn } from '../settings.ts';
import { appendToStreams } from './steps-topic.ts';

const MEMORY_SHARE = 1 / 4;
/** The most memory that one stream takes. */
const STREAM_BYTES = 42;
const POLL_MS = 500;
const READ_BYTES = 128 * 1024;
/** A scan passes the steps of unfinished jobs. It starts over after this long, when they may have finished. */
const RESCAN_MS = 3_600_000;
const DELETE_MARKER = { value: new Uint8Array(0), headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }] };

interface StepsPartition {
  /** The topic of the jobs. */
  readonly topic: CatalogTopic;
  readonly partition: Partition;
}

interface Scan {
  readonly task: Background;
  next: number;
  beganMs: number;
}

export class HistoryEviction {
  readonly #context: QueueContext;
  readonly #scans = new WeakMap<Partition, Scan>();
  #dueMs = 0;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  tick(): void {
    const { env, options } = this.#context;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#dueMs || options.streamsBytesMax === undefined) return;
    this.#dueMs = nowMs + POLL_MS;
    const hosted = this.#hosted();
    const streams = hosted.reduce((sum, { partition }) => sum + partition.liveStreams, 0);
    const excess = streams - Math.floor((options.streamsBytesMax * MEMORY_SHARE) / STREAM_BYTES);
    for (const { topic, partition } of excess > 0 ? hosted : []) {
      if (!partition.isReadyLeader || mirrorOf(topic) !== undefined) continue;
      const scan = this.#scans.get(partition) ?? {
        task: new Background(env.logger, 'the oldest history of jobs cannot be deleted; retrying'),
        next: 0,
        beganMs: nowMs,
      };
      this.#scans.set(partition, scan);
      scan.task.run(() =>
        this.#evict({ topic, partition }, scan, Math.ceil((excess * partition.liveStreams) / streams)),
      );
    }
  }

  #hosted(): readonly StepsPartition[] {
    const { host } = this.#context;
    const topics = host.catalog.topics().filter(({ queues }) => queues?.some(({ history }) => history));
    return topics.flatMap((topic) => {
      const placed = host.catalog.topic(stepsTopicOf(topic.name))?.partitions ?? [];
      return placed.flatMap(({ groupId }) => host.get(groupId) ?? []).map((partition) => ({ topic, partition }));
    });
  }

  async #evict({ topic, partition }: StepsPartition, scan: Scan, count: number): Promise<void> {
    const { env, metrics, nextTick } = this.#context;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - scan.beganMs >= RESCAN_MS) [scan.next, scan.beganMs] = [0, nowMs];
    for (let left = count; left > 0 && partition.isReadyLeader; await nextTick()) {
      const page = await oldestStreams(partition, scan.next, left);
      if (page === undefined) return;
      const streams = await this.#ofFinishedJobs(topic, page.streams);
      const markers = streams.map((stream) => ({ ...DELETE_MARKER, key: Buffer.from(stream) }));
      await appendToStreams(this.#context, stepsTopicOf(topic.name), markers, (deleted) => {
        metrics.add(
          'logdrive_queue_history_evicted_total',
          deleted.filter(({ key }) => isHistory(Buffer.from(key).toString())).length,
        );
      });
      left -= streams.length;
      scan.next = page.next;
    }
  }

  /** Selects the histories, and the steps and answers of the jobs that have finished. */
  async #ofFinishedJobs(topic: CatalogTopic, streams: readonly string[]): Promise<readonly string[]> {
    const selected = streams.filter(isHistory);
    let others = streams.flatMap((stream) => {
      const [queue = '', id = ''] = stream.split('/', 2);
      const job = findJob(this.#context.host.catalog, topic, id);
      return job === undefined || queueIn(topic, queue)?.history !== true ? [] : [{ stream, queue, ...job }];
    });
    while (others.length > 0) {
      const { queue, partition } = others[0]!;
      const asked = others.filter((job) => job.queue === queue && job.partition === partition);
      others = others.filter((job) => job.queue !== queue || job.partition !== partition);
      const jobs = await inspectJobs(
        this.#context,
        topic,
        partition,
        queue,
        asked.map(({ offset }) => offset),
      );
      const finished = new Set(jobs.filter(({ state }) => isFinishedState(state)).map(({ offset }) => offset));
      for (const { stream, offset } of asked) if (finished.has(offset)) selected.push(stream);
    }
    return selected;
  }
}

function isHistory(stream: string): boolean {
  return /^[^/]+\/~\d+-\d+-\d+$/.test(stream);
}

/** Reads up to `max` streams whose last record is at or after an offset. @returns undefined if nothing is readable. */
async function oldestStreams(
  { reads }: Partition,
  offset: number,
  max: number,
): Promise<{ readonly streams: readonly string[]; readonly next: number } | undefined> {
  const from = Math.max(offset, reads.earliest);
  const read = await reads.read(from, READ_BYTES);
  if (read.kind !== 'batches' || read.nextOffset <= from) return undefined;
  const streams: string[] = [];
  for (const record of read.batches.flatMap((batch) => [...(recordsOf(batch)?.values() ?? [])])) {
    const row = record.key && reads.streamRow(record.key);
    if (record.offset < from || row?.last !== record.offset || row.isDeleted) continue;
    if (streams.push(Buffer.from(record.key!).toString()) === max) return { streams, next: record.offset + 1 };
  }
  return { streams, next: read.nextOffset };
}
