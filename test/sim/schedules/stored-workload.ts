/**
 * The cluster runs stored schedules (P24), while users replace, pause and run them and their topic gets partitions.
 * After the faults, each must reach its number of runs, with exactly one record for each run that it has counted.
 */
import type { StoredSchedule } from '../../../src/client/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { listOf, none, settleDelayed, untilOver } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import type { Scheduler } from '../world/scheduler.ts';
import { RunOracle } from './run-oracle.ts';
import { followRuns } from './scheduled-records.ts';
import { timetableWith } from './timetable.ts';

const TOPIC = 'digests';
const SCHEDULES = 8;
const PARTITIONS_MAX = 4;
/** All runs of a schedule take at most this long. */
const RUNNING_MS = 12_000;
const SETTLE_MS = 40_000;

export const STORED_SCHEDULES: Workload = {
  name: 'stored-schedules',
  chance: 0.08,
  settleMs: SETTLE_MS + 10_000,
  shape: () => ({ chaosMsMin: 6_000 }),
  create: (context) => new Digests(context),
};

interface Digest {
  readonly oracle: RunOracle;
  readonly maxRuns: number;
  /** A pause skips runs whatever the policy says. */
  readonly mayPause: boolean;
}

class Digests implements WorkloadRun {
  readonly invariants: readonly Invariant[];
  readonly #digests: readonly Digest[];
  #scheduler: Scheduler | undefined;
  #finished: readonly StoredSchedule[] = [];

  constructor(context: WorkloadContext) {
    const { random, fail } = context;
    const clock = { nowMs: () => trueTimeMs(this.#scheduler!) + this.#scheduler!.aheadMs };
    this.#digests = Array.from({ length: SCHEDULES }, (_, at) => {
      const periodMs = random.pick([1_000, 1_000, 2_000]);
      const oracle = new RunOracle(timetableWith(periodMs, `digest-${at}`, random), clock, fail);
      const runsMax = RUNNING_MS / periodMs;
      return {
        oracle,
        maxRuns: random.pick([runsMax, runsMax, 1 + random.below(runsMax)]),
        mayPause: random.chance(0.3),
      };
    });
    this.invariants = this.#digests.map(({ oracle }) =>
      followRuns(context, oracle.timetable.name, (dueMs, group) => oracle.appended(dueMs, group)),
    );
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    this.#scheduler = it.process.scheduler;
    const topic = { name: TOPIC, streams: it.random.chance(0.2) };
    await retry(it, [], () => it.sdk.admin.ensureTopic(topic));
    for (const digest of this.#digests) {
      await retry(it, [], async () => {
        const { nextMs, lastMs } = await store(it, digest);
        digest.oracle.defined(lastMs ?? nextMs! - digest.oracle.timetable.periodMs);
      });
      // Runs at different times make it likely that a fault hits one of them.
      await it.sleep(1_000 / SCHEDULES);
    }
  };

  async run(it: SimClient): Promise<void> {
    await Promise.all([this.#operate(it), it.random.chance(0.5) && addPartitions(it)]);
    await untilOver(it);
    await settleDelayed(it, () => this.#problem(it), SETTLE_MS);
    it.world.done['stored schedule run'] = this.#digests.reduce((sum, { oracle }) => sum + oracle.runs, 0);
  }

  check(): void {
    for (const { oracle, maxRuns, mayPause } of this.#digests) {
      const { name } = oracle.timetable;
      const { runs, lastMs } = this.#finished.find((schedule) => schedule.name === name)!;
      if (runs !== maxRuns || oracle.runs !== maxRuns) {
        throw new Violation(`schedule ${name} has counted ${runs} of ${maxRuns} runs, and has ${oracle.runs} records`);
      }
      const owed = mayPause ? undefined : oracle.owed(undefined, lastMs);
      if (owed !== undefined) throw new Violation(owed);
    }
  }

  async #operate(it: SimClient): Promise<void> {
    const { random, sdk } = it;
    for (; !it.world.isHealed; await it.sleep(random.below(800))) {
      const digest = random.pick(this.#digests);
      const { oracle, mayPause } = digest;
      const { name } = oracle.timetable;
      const requestRun = async (): Promise<void> => {
        const { nextMs } = await sdk.admin.describeSchedule(name);
        if (nextMs === undefined) return;
        oracle.requesting(nextMs);
        await sdk.runSchedule(name);
      };
      const pausing = [() => sdk.admin.pauseSchedule(name), () => sdk.admin.resumeSchedule(name)];
      it.countOperation();
      await random
        .pick([() => store(it, digest), requestRun, ...(mayPause ? pausing : [])])()
        .catch(none);
    }
  }

  async #problem({ sdk }: SimClient): Promise<string | undefined> {
    const schedules = await listOf(sdk.admin.listSchedules({ topic: TOPIC })).catch(none);
    if (schedules === undefined) return 'the stored schedules cannot be listed';
    if (schedules.length < SCHEDULES) throw new Violation(`only ${schedules.length} stored schedules are left`);
    for (const { name, status } of schedules) if (status === 'paused') await sdk.admin.resumeSchedule(name).catch(none);
    this.#finished = schedules;
    const open = schedules.find(({ status }) => status !== 'finished');
    return open && `a stored schedule does not finish: ${JSON.stringify(open)}`;
  }
}

/** Each version may have another key, and so another partition, and may be a job with options. */
function store({ sdk, random }: SimClient, { oracle, maxRuns }: Digest): Promise<StoredSchedule> {
  const { name, versions } = oracle.timetable;
  const key = random.pick([undefined, 'ann', 'bob']);
  const record = { topic: TOPIC, value: name, key, priority: random.pick([0, 0, 5]) };
  return sdk.admin.storeSchedule(name, { ...random.pick(versions), maxRuns }, record);
}

async function addPartitions(it: SimClient): Promise<void> {
  for (let partitions = 2; partitions <= PARTITIONS_MAX && !it.world.isHealed; partitions += 1) {
    await it.sdk.admin.setPartitions(TOPIC, partitions, { anyOrder: true }).catch(none);
    await it.sleep(it.random.below(2_500));
  }
}
