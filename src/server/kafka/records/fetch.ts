/**
 * Fetch: decides when a request is answered, and which partitions the response names. A waiting request holds no
 * records. It counts their bytes as they commit, and reads them when it has enough.
 */
import type { Random } from '../../../base/env.ts';
import { wait } from '../../../base/waits.ts';
import { READ_BYTES_MAX, WAIT_MS_MAX } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers } from '../call.ts';
import { FetchedPartition } from '../wire/fetch-codec.ts';
import type { Requests } from '../wire/messages.ts';
import { FetchPass, type PartitionResponse } from './fetch-pass.ts';
import { type FetchedTopic, isIdle, type PartitionRead } from './fetch-session.ts';

/** How often idle partitions are checked for a lost permission, another leader, or a new log start. */
const RECHECK_MS = 500;
/** How often another node is asked for archived records that it is downloading. */
const DOWNLOAD_POLL_MS = 100;

type Results = ReadonlyMap<PartitionRead, PartitionResponse>;

interface TopicResponse extends Pick<FetchedTopic, 'topic' | 'topicId'> {
  readonly partitions: PartitionResponse[];
}

export const FETCH_HANDLERS: Handlers<'Fetch'> = checked({
  async Fetch(request, call) {
    const { fetches, version, api } = call;
    const status = fetches.begin(request, version, api.caller.name);
    if (status.error !== undefined) return status;
    try {
      const results = await readWhenDue(request, call);
      const reported = request.sessionEpoch > 0 ? results.keys() : fetches.reads;
      return { sessionId: fetches.id, responses: report(reported, results) };
    } finally {
      fetches.end();
    }
  },
});

/** Returns the responses that tell the client something new. */
async function readWhenDue(request: Requests['Fetch'], call: Call): Promise<Results> {
  const { env, fetches, signal } = call;
  const { minBytes, maxBytes, maxWaitMs, sessionEpoch } = request;
  const bytesMax = Math.min(maxBytes, READ_BYTES_MAX);
  const bytesMin = Math.max(1, Math.min(minBytes, bytesMax));
  const deadlineMs = env.clock.monotonicMs() + (minBytes > 0 ? Math.min(maxWaitMs, WAIT_MS_MAX) : 0);
  // A client rotates its partitions only in full requests, and only for responses as large as it has asked for.
  const mustReorder = sessionEpoch > 0 || maxBytes > READ_BYTES_MAX;
  let missingBytes = bytesMin;
  let wake: (() => void) | undefined;
  fetches.onChange = (read, log, from) => {
    missingBytes -= log.bytesFrom(from, missingBytes);
    if (missingBytes > 0) fetches.watch(read, log);
    else wake?.();
  };
  for (;;) {
    const nowMs = env.clock.monotonicMs();
    const isLate = nowMs >= deadlineMs || signal.aborted;
    const isLast = isLate || missingBytes <= 0;
    const checksAll = isLate || nowMs >= fetches.checkedAtMs + RECHECK_MS;
    if (checksAll) fetches.checkedAtMs = nowMs;
    const reads = checksAll ? fetches.reads : fetches.reads.filter((read) => !isIdle(read));
    const pass = new FetchPass(call, bytesMax);
    missingBytes = bytesMin;
    const readyBytes = isLast ? bytesMin : await pass.measure(reads, bytesMin);
    if (readyBytes < bytesMin) missingBytes -= readyBytes;
    else {
      await pass.read(mustReorder ? inFairOrder(reads, env.random) : reads);
      if (isLast || pass.mustRespond) return pass.results;
    }
    if (missingBytes <= 0) continue;
    const leftMs = Math.max(0, Math.ceil(deadlineMs - env.clock.monotonicMs()));
    let unwatch: readonly (() => void)[] = [];
    const watch = (given: () => void): undefined => {
      wake = given;
      unwatch = pass.downloads.map((download) => download.watch(given));
    };
    await wait(env.timers, Math.min(pass.mustPoll ? DOWNLOAD_POLL_MS : RECHECK_MS, leftMs), watch, signal);
    for (const each of unwatch) each();
  }
}

/** The partitions that were skipped most often come first, because a batch above the limits fits only there. */
function inFairOrder(reads: readonly PartitionRead[], random: Random): readonly PartitionRead[] {
  const result = [...reads];
  for (let at = result.length - 1; at > 0; at--) {
    const other = Math.floor(random.next() * (at + 1));
    [result[at], result[other]] = [result[other]!, result[at]!];
  }
  return result.sort((a, b) => b.skips - a.skips);
}

/** Groups the responses by topic, and notes what they tell the client. */
function report(reads: Iterable<PartitionRead>, results: Results): readonly TopicResponse[] {
  const topics = new Map<FetchedTopic, TopicResponse>();
  for (const read of reads) {
    const { topic, topicId } = read.topic;
    const result = results.get(read);
    if (!topics.has(read.topic)) topics.set(read.topic, { topic, topicId, partitions: [] });
    topics.get(read.topic)!.partitions.push(result ?? read.told!);
    if (result instanceof FetchedPartition) {
      read.told = new FetchedPartition(read.partition, result.highWatermark, result.logStartOffset, []);
    } else if (result !== undefined) read.told = undefined;
  }
  return [...topics.values()];
}
