/**
 * Keeps history from filling the stream tables. When the steps topics of queues with history exceed their share of a
 * node's memory, the node deletes the oldest streams of finished jobs, up to one cutoff time for all of its replicas.
 * Each topic keeps an equal part of the share, however old its streams are.
 *
 * A node deletes only in the partitions that it leads, and expects the other leaders to do the same. They may have
 * memory to spare, however, so a node that is far above its share also deletes in the partitions that it follows.
 */
import { Background, onLogError } from '../../../base/background.ts';
import { reportLimit } from '../../../base/shares.ts';
import { HourlyWarnings } from '../../../broker/hourly-warnings.ts';
import { type CatalogTopic, isReadOnly } from '../../../machines/index.ts';
import type { Partition } from '../../../partition/index.ts';
import { isFinishedState, isHistoryStream, stepsTopicOf } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { inspectJobs } from '../jobs/job-details.ts';
import { findJobOfStream } from '../jobs/job-ids.ts';
import { queueIn } from '../settings/settings.ts';
import { OldestStreams, type OldStream } from './oldest-streams.ts';
import { deleteStreams } from './steps-topic.ts';

const MEMORY_SHARE = 1 / 4;
/** The most memory that one stream takes. */
const STREAM_BYTES = 42;
/** The excess, as a fraction of the share, beyond which a node no longer waits for other leaders. */
const FOLLOWER_SLACK = 1 / 8;
const POLL_MS = 500;
/** The most streams that one round selects. */
const ROUND_MAX = 5_000;
/** How long a partition is left out after a failure, so that it does not hold up the others. */
const PAUSE_MS = 5_000;
const EVICTED = 'the history of finished jobs is deleted early: lower keepFinishedMs, or raise streams.memoryBytes';

/** The replicas of one steps topic on this node. */
interface HostedSteps {
  /** The topic of the jobs. */
  readonly topic: CatalogTopic;
  readonly partitions: readonly Partition[];
  readonly streams: number;
  readonly isWritable: boolean;
}

interface Scan {
  readonly oldest: OldestStreams;
  pausedUntilMs: number;
  lastDeleted?: OldStream | undefined;
}

/** What one round has selected in one partition. */
interface Selection {
  readonly topic: CatalogTopic;
  readonly partition: Partition;
  readonly scan: Scan;
  readonly streams: OldStream[];
}

interface Cursor extends Selection {
  readonly list: AsyncGenerator<OldStream, undefined>;
  /** How many more streams the topic may lose. All its partitions have the same object. */
  readonly surplus: { streams: number };
  /** The oldest stream that is not selected yet. */
  head: OldStream | undefined;
}

export class HistoryEviction {
  readonly #context: QueueContext;
  readonly #streamsMax: number;
  readonly #scans = new WeakMap<Partition, Scan>();
  readonly #task: Background;
  readonly #warnings: HourlyWarnings;
  #dueMs = 0;

  constructor(context: QueueContext) {
    const { historyStreamsMax, streamsBytesMax = Number.POSITIVE_INFINITY } = context.options;
    this.#context = context;
    this.#warnings = new HourlyWarnings(context.env);
    this.#streamsMax = historyStreamsMax ?? Math.max(1, Math.floor((streamsBytesMax * MEMORY_SHARE) / STREAM_BYTES));
    this.#task = new Background(context.env.logger, 'the oldest history of jobs cannot be deleted; retrying');
  }

  tick(): void {
    const { env, metrics } = this.#context;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + POLL_MS;
    const streams = streamsIn(this.#hosted());
    reportLimit(metrics, 'history', streams / this.#streamsMax);
    if (streams > this.#streamsMax) this.#task.run(() => this.#evict());
  }

  #hosted(): readonly HostedSteps[] {
    const { host } = this.#context;
    return host.catalog.topics().flatMap((topic) => {
      const steps = topic.queues?.some(({ history }) => history) && host.catalog.topic(stepsTopicOf(topic.name));
      if (!steps) return [];
      const partitions = steps.partitions.flatMap(({ groupId }) => host.get(groupId) ?? []);
      const streams = partitions.reduce((sum, { liveStreams }) => sum + liveStreams, 0);
      return streams === 0
        ? []
        : [{ topic, partitions, streams, isWritable: !isReadOnly(topic) && !isReadOnly(steps) }];
    });
  }

  /** Runs another round at once if one has spared streams, or was too small for the excess. */
  async #evict(): Promise<void> {
    for (let hasAdvanced = true; hasAdvanced;) {
      const hosted = this.#hosted();
      const excess = streamsIn(hosted) - this.#streamsMax;
      const isUrgent = excess > this.#streamsMax * FOLLOWER_SLACK;
      const selections = excess > 0 ? await this.#select(hosted, Math.min(excess, ROUND_MAX)) : [];
      const deletions = selections.map((selection) =>
        this.#delete(selection, isUrgent).catch(this.#pausing(selection.scan)),
      );
      const results = await Promise.all(deletions);
      hasAdvanced = results.includes('spared') || (excess > ROUND_MAX && results.includes('deleted'));
    }
  }

  /** Selects the oldest streams of the topics that have more than their equal part, by merging their partitions. */
  async #select(hosted: readonly HostedSteps[], count: number): Promise<readonly Selection[]> {
    const nowMs = this.#context.env.clock.monotonicMs();
    const kept = Math.floor(this.#streamsMax / hosted.length);
    const cursors: Cursor[] = [];
    const advance = async (cursor: Cursor): Promise<void> => {
      cursor.head = (await cursor.list.next().catch(this.#pausing(cursor.scan)))?.value;
    };
    for (const { topic, partitions, streams, isWritable } of hosted) {
      const surplus = { streams: streams - kept };
      for (const partition of isWritable && streams > kept ? partitions : []) {
        const scan = this.#scanOf(partition);
        if (nowMs < scan.pausedUntilMs || partition.leader === undefined) continue;
        cursors.push({ topic, partition, scan, streams: [], list: scan.oldest.list(nowMs), surplus, head: undefined });
        await advance(cursors.at(-1)!);
      }
    }
    for (let left = count; left > 0; left -= 1) {
      let oldest: Cursor | undefined;
      for (const cursor of cursors) {
        if (cursor.head === undefined || cursor.surplus.streams === 0) continue;
        if (oldest === undefined || cursor.head.timeMs < oldest.head!.timeMs) oldest = cursor;
      }
      if (oldest === undefined) break;
      oldest.streams.push(oldest.head!);
      oldest.surplus.streams -= 1;
      await advance(oldest);
    }
    return cursors.filter(({ streams }) => streams.length > 0);
  }

  #scanOf(partition: Partition): Scan {
    const scan = this.#scans.get(partition) ?? {
      oldest: new OldestStreams(partition.reads, this.#context.nextTick),
      pausedUntilMs: 0,
    };
    this.#scans.set(partition, scan);
    return scan;
  }

  #pausing(scan: Scan): (error: unknown) => undefined {
    const { clock, logger } = this.#context.env;
    return onLogError((err) => {
      logger.debug({ err }, 'the oldest history of a partition cannot be deleted; retrying');
      scan.pausedUntilMs = clock.monotonicMs() + PAUSE_MS;
      return undefined;
    });
  }

  /** @returns `spared` if some streams belong to no finished job, and `left` if nothing has changed. */
  async #delete(
    { topic, partition, scan, streams }: Selection,
    isUrgent: boolean,
  ): Promise<'spared' | 'deleted' | 'left'> {
    const { env, metrics } = this.#context;
    const finished = await this.#ofFinishedJobs(topic, streams);
    const spared = new Set(streams.filter((stream) => !finished.has(stream)));
    scan.oldest.spare(spared, env.clock.monotonicMs());
    // A follower that has not received its last deletions would repeat them.
    const isBehind = scan.lastDeleted !== undefined && scan.oldest.isLive(scan.lastDeleted);
    if (!partition.isReadyLeader && (!isUrgent || isBehind)) return spared.size > 0 ? 'spared' : 'left';
    const names = [...finished].map(({ name }) => name);
    await deleteStreams(this.#context, stepsTopicOf(topic.name), names, (deleted) => {
      const histories = deleted.filter(({ key }) => isHistoryStream(Buffer.from(key).toString())).length;
      metrics.add('logdrive_queue_history_evicted_total', histories);
      if (histories > 0) this.#warnings.warn({ topic: topic.name }, EVICTED);
    });
    scan.lastDeleted = [...finished].at(-1);
    return spared.size > 0 ? 'spared' : 'deleted';
  }

  /** Selects the histories, and the steps and answers of the jobs that have finished. */
  async #ofFinishedJobs(topic: CatalogTopic, streams: readonly OldStream[]): Promise<ReadonlySet<OldStream>> {
    const selected = new Set(streams.filter(({ name }) => isHistoryStream(name)));
    let others = streams.flatMap((stream) => {
      const [queue = '', id = ''] = stream.name.split('/', 2);
      const job = findJobOfStream(this.#context.host.catalog, topic, id);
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
      for (const { stream, offset } of asked) if (finished.has(offset)) selected.add(stream);
    }
    return selected;
  }
}

function streamsIn(hosted: readonly HostedSteps[]): number {
  return hosted.reduce((sum, { streams }) => sum + streams, 0);
}
