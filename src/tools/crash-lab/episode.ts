/**
 * One episode: starts a cluster with clients, injects some faults one after the other, waits for recovery, and then
 * compares the history of the clients with the records on every replica.
 */

import type { Fault } from './faults/fault.ts';
import { checkHistory, describeAnomalies, type HistoryEvent } from './history/index.ts';
import { ARCHIVED_TOPIC, Lab, type LabPlan, TOPIC } from './lab.ts';
import { type Load, readReplica } from './load.ts';
import { Prng } from './prng.ts';
import type { EpisodeReport } from './report.ts';

/** An episode with fewer acknowledged records is not significant. */
const ACKED_MIN = 1_000;
const DELIVERED_SHARE_MIN = 0.99;
const DRAINED_WITHIN_MS = 30_000;
/** Appends between two faults. */
const ACKS_BETWEEN = 200;

export interface EpisodePlan extends LabPlan {
  readonly seed: number;
  readonly faults: readonly Fault[];
  log(line: string): void;
  /** Called when the cluster has started, so that it can be stopped if the run is interrupted. */
  onLab(lab: Lab): void;
}

/** The episode could not be completed, for example because the cluster did not recover. */
export class EpisodeFailure extends Error {
  readonly history: readonly HistoryEvent[];
  readonly nodeLogs: string;

  constructor(message: string, history: readonly HistoryEvent[], nodeLogs: string, cause: unknown) {
    super(message, { cause });
    this.name = 'EpisodeFailure';
    this.history = history;
    this.nodeLogs = nodeLogs;
  }
}

export interface EpisodeResult {
  readonly report: EpisodeReport;
  readonly history: readonly HistoryEvent[];
  readonly nodeLogs: string;
}

/** @throws EpisodeFailure if the cluster does not recover by itself. */
export async function runEpisode(plan: EpisodePlan): Promise<EpisodeResult> {
  await using lab = await Lab.create(new Prng(plan.seed), plan);
  plan.onLab(lab);
  let step = 'start';
  try {
    const faults: EpisodeReport['faults'][number][] = [];
    for (const fault of plan.faults) {
      step = fault.name;
      await lab.moreAcks(ACKS_BETWEEN);
      const evidence = await fault.run(lab);
      const recoveredMs = await lab.recovered();
      const { name, group, events } = fault;
      faults.push({ name, group, events, ...evidence, recoveredMs });
      plan.log(`${name}: ${evidence.detail}; recovered after ${recoveredMs.toFixed(0)} ms`);
    }
    step = 'reading the archived records';
    const wrongArchived = lab.archivedLoad === undefined ? [] : await checkArchive(lab, lab.archivedLoad, plan);
    step = 'reading all records';
    const { counts, lines } = await compareReplicas(lab, lab.load, TOPIC);
    const wrongKeys = await lab.wrongKeys();
    const { delivered } = lab.load;
    const seen = delivered / Math.max(1, lab.load.acked);
    const vacuous = [
      ...(lab.load.acked < ACKED_MIN ? [`only ${lab.load.acked} records were acknowledged`] : []),
      ...(seen < DELIVERED_SHARE_MIN ? [`only ${delivered} of ${lab.load.acked} records were delivered`] : []),
      ...faults.filter(({ tookEffect }) => !tookEffect).map(({ name, detail }) => `${name} had no effect: ${detail}`),
    ];
    return {
      report: {
        seed: plan.seed,
        disk: plan.disk,
        network: plan.network,
        acked: lab.load.acked,
        unknown: counts.unknown,
        delivered,
        faults,
        anomalies: [...lines, ...wrongKeys, ...wrongArchived],
        vacuous,
      },
      history: lab.load.history.events,
      nodeLogs: await lab.nodeLogs(),
    };
  } catch (error) {
    const what = String((error as Error).message).split('; its log:')[0];
    const message = `seed ${plan.seed} (${plan.disk}, ${plan.network}) failed at ${step}: ${what}`;
    throw new EpisodeFailure(message, lab.load.history.events, await lab.nodeLogs(), error);
  }
}

/** No client trims, so each node must serve all records, although its disk lacks the first ones. */
async function checkArchive(lab: Lab, load: Load, { log }: EpisodePlan): Promise<readonly string[]> {
  const evicted = await lab.evicted();
  const { lines } = await compareReplicas(lab, load, ARCHIVED_TOPIC);
  log(`every node has read ${evicted} or more of ${load.acked} records back from the archive`);
  return lines;
}

/** Stops the clients and checks their history against all replicas. */
async function compareReplicas(
  lab: Lab,
  load: Load,
  topic: string,
): Promise<{ readonly lines: readonly string[]; readonly counts: ReturnType<typeof checkHistory>['counts'] }> {
  load.history.note({ kind: 'healed' });
  await load.stopWriting();
  const tail = await lab.settledTail(topic);
  await load.stopReading(tail, DRAINED_WITHIN_MS);
  const replicas = await atRest(
    () => lab.settledTail(topic),
    () => Promise.all(lab.nodes.map(async ({ node }) => ({ node: node.id, ...(await readReplica(node, topic)) }))),
  );
  for (const replica of replicas) load.history.note({ kind: 'replica', partition: `${topic}/0`, ...replica });
  const { anomalies, counts } = checkHistory(load.history.events);
  return { lines: anomalies.length === 0 ? [] : describeAnomalies(anomalies).split('\n'), counts };
}

/**
 * Repeats `read` until the tail does not change in the meantime. An append that was sent to an unreachable node may
 * still arrive when the node is back, so it could be missing on replicas that were read before.
 */
export async function atRest<T>(tailOf: () => Promise<number>, read: () => Promise<T>): Promise<T> {
  for (let tail = await tailOf(); ;) {
    const found = await read();
    const tailNow = await tailOf();
    if (tailNow === tail) return found;
    tail = tailNow;
  }
}
