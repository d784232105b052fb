/**
 * The state of the cluster for `GET /v1/overview`: each node reports about itself, and the one that was asked adds up.
 * Nothing is computed while nobody asks; the server keeps the points of the charts.
 */

import { onLogError } from '../../base/background.ts';
import type { Shedding } from '../../broker/shedding.ts';
import type { TopicUsages } from '../../broker/topic-usage.ts';
import {
  type AnswerOf,
  type CallOf,
  type CallServer,
  type Leaders,
  sendCall,
  serveCalls,
} from '../../cluster/index.ts';
import type { Groups } from '../../features/groups/index.ts';
import type { Queues } from '../../features/queues/index.ts';
import type { MeasureNode, NodeContext, Readiness } from '../../node/index.ts';
import {
  type BalanceStatus,
  type ClusterInfo,
  type FieldsOf,
  LogError,
  type NodeOverview,
  type Overview,
  type QueueCount,
  type QueueOverview,
  SERIES_POINTS_MAX,
  type TopicOverview,
} from '../../protocol/index.ts';
import { OVERVIEW_CALLS, type OverviewCalls } from './calls.ts';
import type { NodeReport } from './node-report.ts';
import { placementProblems } from './placement-problems.ts';
import { problemsOf } from './problems.ts';

export interface OverviewParts extends NodeContext {
  readonly version: string;
  readonly leaders: Leaders;
  readonly usages: TopicUsages;
  readonly features: { readonly groups: Pick<Groups, 'lags'>; readonly queues: Pick<Queues, 'uses'> };
  readonly readiness: Readiness;
  readonly shedding: Shedding;
  readonly measure: MeasureNode | undefined;
  cluster(): ClusterInfo;
  /** @throws LogError on a node that belongs to no cluster. */
  balance(): Promise<BalanceStatus>;
  /** See Authenticator. */
  tokenUses(): Readonly<Record<string, number>>;
}

/** The first node that knows the call. */
const LEVEL = 8;
const ANSWER_MS = 2_000;
const ROWS_MAX = 100;
/** All of them, in nearly all clusters: people look for one by its name. */
const QUEUES_MAX = 1_000;
/** How long a report is used once it is made. So many people may look without more work. */
const FRESH_MS = 1_000;
/** How long others wait for a report that is being made. */
const SHARED_MS = 10_000;

interface Facts {
  readonly report: Omit<NodeReport, 'series'>;
  /** All of them. */
  readonly topics: readonly TopicOverview[];
}

export class Overviews {
  readonly calls: CallServer = serveCalls(OVERVIEW_CALLS, {
    'token-uses': () => ({ report: this.#parts.tokenUses() }),
    'topic-overviews': async ({ ofTopics }) => ({ report: await this.#topicsOf(ofTopics) }),
    overview: async ({ points }) => ({ report: await this.#report(points) }),
  });
  readonly #parts: OverviewParts;
  #last: Promise<Facts> | undefined;
  #freshUntilMs = 0;

  constructor(parts: OverviewParts) {
    this.#parts = parts;
  }

  async overview({ points = 0 }: FieldsOf<'overview'>): Promise<Overview> {
    if (points > SERIES_POINTS_MAX) throw new LogError('INVALID', `points is at most ${SERIES_POINTS_MAX}`);
    const { nodeId, host, leaders } = this.#parts;
    const cluster = this.#parts.cluster();
    const [balance, ...reports] = await Promise.all([
      this.#parts.balance().catch(onLogError(() => undefined)),
      ...cluster.nodes.map(({ id, isUp }) => {
        if (id === nodeId) return this.#report(points);
        return isUp ? this.#reportOf(id, points) : missing(id, 'it is down');
      }),
    ]);
    const ofPlacement = balance === undefined ? [] : placementProblems(host.catalog, balance);
    const leaderless = host.catalog.topics().flatMap(({ name: topic, partitions }) => {
      const without = partitions.filter(({ groupId }) => leaders.get(groupId)?.leader === undefined);
      return without.map(({ partition }) => ({ topic, partition }));
    });
    const queues = joinedQueues(reports);
    return {
      problems: problemsOf({ cluster, reports, queues, leaderless, ofPlacement, nowMs: this.#parts.env.clock.nowMs() }),
      nodes: reports.map((report) => shownNode(report)),
      topics: await this.#topics(reports.flatMap((report) => report.topics)),
      queues,
    };
  }

  /** A topic may be among the busiest ones of one node alone: the others add what they know of it. */
  async #topics(busiest: readonly TopicOverview[]): Promise<readonly TopicOverview[]> {
    const topics = joinedTopics(busiest);
    if (this.#parts.host.catalog.topics().length <= ROWS_MAX) return topics;
    const names = topics.map(({ topic }) => topic);
    const others = await this.#askOthers('topic-overviews', { points: 0, ofTopics: names });
    return joinedTopics([...(await this.#topicsOf(names)), ...others.flatMap(({ report }) => report)]);
  }

  async #topicsOf(names: readonly string[]): Promise<readonly TopicOverview[]> {
    const wanted = new Set(names);
    return (await this.#latest()).topics.filter(({ topic }) => wanted.has(topic));
  }

  /** When each token of a user was last used, by its id, as far as the nodes know that are up. */
  async tokenUses(): Promise<ReadonlyMap<string, number>> {
    const others = await this.#askOthers('token-uses', { points: 0, ofTokens: true });
    const latest = new Map<string, number>();
    for (const uses of [this.#parts.tokenUses(), ...others.map(({ report }) => report)]) {
      for (const [id, atMs] of Object.entries(uses)) latest.set(id, Math.max(atMs, latest.get(id) ?? 0));
    }
    return latest;
  }

  /** Returns the answers of the other nodes that are up, know the call, and answer in time. */
  async #askOthers<Name extends keyof OverviewCalls>(
    name: Name,
    request: CallOf<Name, OverviewCalls>,
  ): Promise<readonly AnswerOf<Name, OverviewCalls>[]> {
    const { nodeId, peers } = this.#parts;
    const others = peers.list.filter(
      ({ id, isUp, featureLevel = 0 }) => id !== nodeId && isUp && featureLevel >= LEVEL,
    );
    const asked = others.map(({ id }) =>
      sendCall(peers, id, OVERVIEW_CALLS[name], request, { timeoutMs: ANSWER_MS }).catch(onLogError(() => undefined)),
    );
    return (await Promise.all(asked)).flatMap((answer) => (answer === undefined ? [] : [answer.head]));
  }

  async #reportOf(node: string, points: number): Promise<NodeReport> {
    const { peers } = this.#parts;
    const { featureLevel = 0, version } = peers.list.find(({ id }) => id === node) ?? {};
    if (featureLevel < LEVEL) return missing(node, `version ${version} does not report it: upgrade the node`);
    try {
      const { head } = await sendCall(peers, node, OVERVIEW_CALLS.overview, { points }, { timeoutMs: ANSWER_MS });
      return head.report;
    } catch (error) {
      if (LogError.is(error)) return missing(node, `it does not answer: ${error.message}`);
      throw error;
    }
  }

  async #report(points: number): Promise<NodeReport> {
    return { ...(await this.#latest()).report, series: this.#parts.measure?.series(points) ?? {} };
  }

  #latest(): Promise<Facts> {
    const { clock } = this.#parts.env;
    if (this.#last === undefined || clock.monotonicMs() > this.#freshUntilMs) {
      // A busy node may need longer than it stays fresh: others wait for the same one.
      this.#freshUntilMs = clock.monotonicMs() + SHARED_MS;
      this.#last = this.#facts().finally(() => {
        this.#freshUntilMs = clock.monotonicMs() + FRESH_MS;
      });
    }
    return this.#last;
  }

  async #facts(): Promise<Facts> {
    const { nodeId, version, env, host, usages, features, readiness, shedding, measure } = this.#parts;
    const uses = await usages.list(env.timers);
    const lags = [...(await features.groups.lags())].sort((a, b) => b.records - a.records);
    const furthest = new Map(lags.toReversed().map(({ topic, group, records }) => [topic, { group, records }]));
    const topics = uses
      .filter(({ topic }) => !topic.startsWith('.'))
      .map(({ topic, recordsPerSecond, bytesPerSecond, storedBytes, diskBytes }): TopicOverview => {
        return { topic, recordsPerSecond, bytesPerSecond, storedBytes, diskBytes, furthest: furthest.get(topic) };
      });
    const report = {
      node: nodeId,
      version,
      checks: [...readiness.checks(), shedding.check()].map(({ name, isOk, detail }) => ({ name, isOk, detail })),
      roundTripMs: {},
      ...measure?.facts(),
      isDiskLow: host.diskHealth.isLow,
      topics: busiest(topics),
      lags: lags.slice(0, ROWS_MAX),
      queues: mostJobs(await features.queues.uses()),
    };
    return { report, topics };
  }
}

function missing(node: string, why: string): NodeReport {
  const nothing = { checks: [], roundTripMs: {}, series: {}, topics: [], lags: [], queues: [] };
  return { node, missing: why, isDiskLow: false, ...nothing };
}

function shownNode(report: NodeReport): NodeOverview {
  const { isDiskLow: _, topics: __, lags: ___, queues: ____, ...node } = report;
  return node;
}

function byRate(a: TopicOverview, b: TopicOverview): number {
  return b.bytesPerSecond - a.bytesPerSecond || b.storedBytes - a.storedBytes || (a.topic < b.topic ? -1 : 1);
}

function busiest(topics: readonly TopicOverview[]): readonly TopicOverview[] {
  return [...topics].sort(byRate).slice(0, ROWS_MAX);
}

/** Each topic once, with what all nodes know of it. */
function joinedTopics(rows: readonly TopicOverview[]): readonly TopicOverview[] {
  const topics = new Map<string, TopicOverview>();
  for (const row of rows) {
    const { topic, furthest } = row;
    const known = topics.get(topic);
    const sum = (name: 'recordsPerSecond' | 'bytesPerSecond' | 'storedBytes'): number =>
      row[name] + (known?.[name] ?? 0);
    const isFurther = (furthest?.records ?? -1) > (known?.furthest?.records ?? -1);
    topics.set(topic, {
      topic,
      recordsPerSecond: sum('recordsPerSecond'),
      bytesPerSecond: sum('bytesPerSecond'),
      storedBytes: sum('storedBytes'),
      // A node before 0.4.0 reports no size on disk, and packs nothing.
      diskBytes: (row.diskBytes ?? row.storedBytes) + (known?.diskBytes ?? 0),
      furthest: isFurther ? furthest : known?.furthest,
    });
  }
  return busiest([...topics.values()]);
}

/** Each node reports the partitions that it leads. */
function joinedQueues(reports: readonly NodeReport[]): readonly QueueOverview[] {
  const joined = new Map<string, QueueOverview>();
  for (const row of reports.flatMap(({ queues }) => queues)) {
    const { topic, queue, oldestSeconds } = row;
    const known = joined.get(`${topic} ${queue}`);
    const sum = (name: QueueCount): number => row[name] + (known?.[name] ?? 0);
    joined.set(`${topic} ${queue}`, {
      topic,
      queue,
      waiting: sum('waiting'),
      running: sum('running'),
      postponed: sum('postponed'),
      dead: sum('dead'),
      donePerSecond: sum('donePerSecond'),
      oldestSeconds: Math.max(oldestSeconds, known?.oldestSeconds ?? 0),
    });
  }
  return mostJobs([...joined.values()]);
}

function mostJobs(queues: readonly QueueOverview[]): readonly QueueOverview[] {
  const jobsIn = ({ waiting, running, postponed, dead }: QueueOverview): number => waiting + running + postponed + dead;
  return [...queues].sort((a, b) => jobsIn(b) - jobsIn(a)).slice(0, QUEUES_MAX);
}
