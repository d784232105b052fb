/**
 * Which followers lag, as their leaders have last reported. Every node measures the partitions that it leads, and sends
 * the result with its status. A follower cannot tell by itself that its link is slow, because the news of later commits
 * waits behind the entries, whereas a status travels with the heartbeats.
 */
import { Background } from '../base/background.ts';
import { mapBounded } from '../base/map-bounded.ts';
import { FAR_BEHIND_MS, OUT_OF_SYNC_MS } from '../base/replica-limits.ts';
import type { CallTypes } from '../cluster/index.ts';
import type { Lag } from '../partition/index.ts';
import type { NodeContext } from './context.ts';

export interface GroupLag extends Lag {
  readonly groupId: number;
}

export interface LaggingFollowersParts extends Pick<NodeContext, 'nodeId' | 'env' | 'host' | 'routes'> {
  /** The report of this node has changed. */
  onChange(): void;
}

type Report = readonly CallTypes['laggingFollower'][];

const PERIOD_MS = 500;

export class LaggingFollowers {
  readonly #parts: LaggingFollowersParts;
  readonly #measuring: Background;
  /** The last report of each leader, this node included. */
  readonly #reports = new Map<string, Report>();
  /** The groups in which a follower is out of sync, by leader and then by follower. */
  readonly #outOfSync = new Map<string, ReadonlyMap<string, ReadonlySet<number>>>();
  #dueMs = 0;

  constructor(parts: LaggingFollowersParts) {
    this.#parts = parts;
    this.#measuring = new Background(parts.env.logger, 'measuring the lag of followers failed; retrying');
  }

  tick(): void {
    const { nodeId, env, host, onChange } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + PERIOD_MS;
    this.#measuring.run(async () => {
      const report = reportOf(await this.measure(), (groupId) => host.get(groupId)?.reads.tail ?? 0);
      if (JSON.stringify(report) === JSON.stringify(this.report)) return;
      this.learn(nodeId, report);
      onChange();
    });
  }

  /** Measures the followers that lack committed entries in the partitions that this node leads. */
  async measure(): Promise<readonly GroupLag[]> {
    // A leader stays awake while a follower lacks an entry. A watchlist would report new traffic too late.
    const partitions = this.#parts.host.awake().filter(({ followerLag }) => followerLag.isAnyBehind);
    const lags = await mapBounded(partitions, async ({ groupId, followerLag }) =>
      (await followerLag.measure()).map((lag) => ({ groupId, ...lag })),
    );
    return lags.flat();
  }

  /** The report of this node. */
  get report(): Report {
    return this.#reports.get(this.#parts.nodeId) ?? [];
  }

  /** Replaces the last report of a leader. */
  learn(leader: string, report: Report): void {
    const { nodeId, host } = this.#parts;
    const isOwn = ({ node }: Report[number]): boolean => node === nodeId;
    const withdrawn = this.#reports.get(leader)?.find(isOwn)?.behind ?? [];
    const { behind = [], tails = [] } = report.find(isOwn) ?? {};
    for (const groupId of withdrawn) host.get(groupId)?.lagReported(leader, undefined);
    for (const [at, groupId] of behind.entries()) host.get(groupId)?.lagReported(leader, tails[at]);
    this.#reports.set(leader, report);
    this.#outOfSync.set(leader, new Map(report.map(({ node, outOfSync }) => [node, new Set(outOfSync)])));
  }

  /** Whether the leader of a group has reported a lag of at least OUT_OF_SYNC_MS for this node. */
  isOutOfSync(groupId: number, node: string): boolean {
    const leader = this.#parts.routes.leader(groupId);
    return leader !== undefined && this.#outOfSync.get(leader)?.get(node)?.has(groupId) === true;
  }
}

function reportOf(lags: readonly GroupLag[], tailOf: (groupId: number) => number): Report {
  const farBehind = lags.filter(({ lagMs }) => lagMs >= FAR_BEHIND_MS);
  return Array.from(
    Map.groupBy(farBehind, ({ node }) => node),
    ([node, rows]) => ({
      node,
      behind: rows.map(({ groupId }) => groupId),
      tails: rows.map(({ groupId }) => tailOf(groupId)),
      outOfSync: rows.filter(({ lagMs }) => lagMs >= OUT_OF_SYNC_MS).map(({ groupId }) => groupId),
    }),
  );
}
