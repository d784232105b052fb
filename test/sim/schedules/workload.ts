/**
 * Processes share two schedules. They die, stall and start again with other options, handlers throw and hang, and the
 * topic of the records gets more partitions. An operator requests runs. After the faults, the owed runs have to happen,
 * then the next ones, and then one more on request.
 */
import type { ScheduleInfo } from '../../../src/client/index.ts';
import { SCHEDULES_TOPIC } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Members } from '../groups/members.ts';
import { listOf, none, settle, untilOver } from '../queues/settling.ts';
import { isGarbage, leaveGarbage, ReclaimOracle } from '../streams/reclaiming.ts';
import { HOUR_MS } from '../workloads/skip-time.ts';
import type { Workload, WorkloadContext, WorkloadRun } from '../workloads/workload.ts';
import { Application, RECORD } from './application.ts';
import { FastClock } from './fast-clock.ts';
import { RunOracle } from './run-oracle.ts';
import { followRuns } from './scheduled-records.ts';
import { anyPeriod, timetableOf, timetableWith } from './timetable.ts';

const PARTITIONS_MAX = 4;
/**
 * A process that died with the lock of a schedule keeps it for a session of 30 s. Each new leader of the coordinator
 * restarts that session, and leaders move for the last time when a slow disk has been fast again for 30 s.
 */
const SETTLE_MS = 68_000;

export const SCHEDULES: Workload = {
  name: 'schedules',
  chance: 0.08,
  // The owner of a lock measures its session itself.
  excludes: ['clock-drift'],
  settleMs: SETTLE_MS + 2_000,
  create,
};

function create(context: WorkloadContext): WorkloadRun {
  let records: RunOracle | undefined;
  const reclaimed = new ReclaimOracle(context, SCHEDULES_TOPIC, (stream) => !isGarbage(stream));
  const runs = followRuns(context, RECORD.value, (dueMs, group) => records?.appended(dueMs, group));
  return {
    invariants: [runs, reclaimed.invariant],
    async run(it) {
      const periodMs = it.random.chance(0.5) ? anyPeriod(it.random) : undefined;
      const clock = new FastClock(it.process.scheduler, periodMs);
      const oracleOf = (name: string): RunOracle => {
        const timetable =
          periodMs === undefined ? timetableOf(name, it.random) : timetableWith(periodMs, name, it.random);
        return new RunOracle(timetable, clock, context.fail);
      };
      records = oracleOf('invoices');
      await useSchedules(it, context, clock, records, oracleOf('report'));
      it.world.done['schedule relocated'] = reclaimed.relocations;
    },
  };
}

async function useSchedules(
  it: SimClient,
  { newClient, kinds }: WorkloadContext,
  clock: FastClock,
  records: RunOracle,
  handlers: RunOracle,
): Promise<void> {
  const { random, sdk } = it;
  await retry(it, [], () => sdk.admin.ensureTopic({ name: RECORD.topic }));
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  const hangChance = random.pick([0, 0, 0, 0.2]);
  const members = new Members({
    it,
    slots: ['app1', 'app2', 'app3'].slice(random.below(3)),
    newClient: (name) => newClient(name, clock.platform),
    workOf: (client) => new Application(client, { records, handlers, hangChance, released }),
  });
  members.startAll();
  await Promise.all([
    members.disturbUntilHealed(),
    watch(it, handlers),
    random.chance(0.6) && addPartitions(it),
    ...[records, handlers].map((oracle) => random.chance(0.5) && requestRuns(it, oracle)),
    // The oracle of compaction knows no skipped time.
    random.chance(0.3) &&
      !kinds.includes('compaction') &&
      Promise.all([leaveGarbage(it, SCHEDULES_TOPIC), passDay(it)]),
  ]);
  clock.slowDownAt(clock.nowMs());
  await untilOver(it);
  // First what is owed from the time of the faults. Then each schedule has to make its next run, whatever its policy.
  const upcoming = [records, handlers];
  const targets = new Map<RunOracle, number>();
  const checks = [records, handlers].map((oracle) => requestCheck(it, oracle, clock));
  const problemOf = async (): Promise<string | undefined> => {
    members.startAll();
    const owed = records.owed(targets.get(records)) ?? handlers.owed(targets.get(handlers));
    // A run that fails permanently is abandoned only as time passes.
    if (owed !== undefined && handlers.takeHopelessFailure())
      clock.slowDownAt(clock.nowMs() + handlers.timetable.periodMs);
    const [oracle] = upcoming;
    if (owed !== undefined) return owed;
    if (oracle === undefined) return (await Promise.all(checks.map((check) => check()))).find(Boolean);
    const nextMs = await nextRunOf(it, oracle, clock);
    if (nextMs === undefined) return 'the schedules cannot be listed';
    clock.slowDownAt(nextMs);
    targets.set(upcoming.shift()!, nextMs);
    return 'the next run has not happened';
  };
  await settle(it, problemOf, SETTLE_MS);
  release();
  await members.drain();
  it.world.done['scheduled record'] = records.runs;
}

/** The next time that all versions of the schedule name. */
async function nextRunOf(it: SimClient, oracle: RunOracle, clock: FastClock): Promise<number | undefined> {
  const { periodMs } = oracle.timetable;
  const info = await infoOf(it, oracle);
  if (info === undefined) return undefined;
  const phaseMs = info.cron === undefined ? (oracle.phaseMs ?? info.nextMs) : 0;
  return phaseMs + (Math.floor((clock.nowMs() - phaseMs) / periodMs) + 1) * periodMs;
}

async function infoOf(it: SimClient, { timetable }: RunOracle): Promise<ScheduleInfo | undefined> {
  return (await listOf(it.sdk.schedules()).catch(none))?.find(({ name }) => name === timetable.name);
}

async function watch(it: SimClient, oracle: RunOracle): Promise<void> {
  for (; !it.world.isHealed; await it.sleep(it.random.below(1_500)))
    oracle.listed((await infoOf(it, oracle))?.lastMs ?? 0);
}

/** @returns whether the request was acknowledged. */
async function requestRun(it: SimClient, oracle: RunOracle, { name, nextMs }: ScheduleInfo): Promise<boolean> {
  oracle.requesting(nextMs);
  const isAcknowledged = await it.sdk.runSchedule(name).then(() => true, none);
  if (isAcknowledged) it.count('scheduled run requested');
  return isAcknowledged === true;
}

async function requestRuns(it: SimClient, oracle: RunOracle): Promise<void> {
  for (; !it.world.isHealed; await it.sleep(it.random.below(3_000))) {
    const info = await infoOf(it, oracle);
    if (info !== undefined) await requestRun(it, oracle, info);
  }
}

/** Returns a check that requests a run of the idle schedule, and then reports a problem until that run has happened. */
function requestCheck(it: SimClient, oracle: RunOracle, clock: FastClock): () => Promise<string | undefined> {
  let succeededBefore: number | undefined;
  return async () => {
    if (succeededBefore === undefined) {
      const { succeeded } = oracle;
      const info = await infoOf(it, oracle);
      const isIdle = info !== undefined && info.nextMs > clock.nowMs();
      if (isIdle && (await requestRun(it, oracle, info))) succeededBefore = succeeded;
    }
    const hasRun = succeededBefore !== undefined && oracle.succeeded > succeededBefore;
    return hasRun ? undefined : `schedule ${oracle.timetable.name} has not run on request`;
  };
}

/** Makes the log old enough to be reclaimed. */
async function passDay(it: SimClient): Promise<void> {
  const { random, world, process } = it;
  await it.sleep(500 + random.below(2_000));
  if (!world.isHealed && process.scheduler.skippedMs === 0) process.scheduler.skippedMs += 26 * HOUR_MS;
}

async function addPartitions(it: SimClient): Promise<void> {
  for (let partitions = 2; partitions <= PARTITIONS_MAX; partitions += 1) {
    await it.sleep(it.random.below(1_500));
    if (it.world.isHealed) return;
    await it.sdk.admin
      .setPartitions(RECORD.topic, partitions, { anyOrder: true })
      .then(() => it.count('schedule repartitioned'), none);
  }
}
