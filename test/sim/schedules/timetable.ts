/** The options of one schedule in a run. Each process is a deployment with one of its versions. */
import type { ScheduleOptions } from '../../../src/client/schedule/schedule.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { MINUTE_MS } from '../workloads/skip-time.ts';

const POLICIES = ['one', 'all', 'none'] as const;

export interface Timetable {
  readonly name: string;
  readonly versions: readonly ScheduleOptions[];
  /** Every version has a run per period, at the same times. */
  readonly periodMs: number;
  /** Some versions also have runs between those. */
  readonly hasExtraRuns: boolean;
  /** The policy for missed runs that makes up for the fewest, of all versions. */
  readonly missed: (typeof POLICIES)[number];
}

export function timetableOf(name: string, random: Prng): Timetable {
  const minutes = random.pick([2, 3, 4]);
  const periodMs = minutes * MINUTE_MS;
  const missed = random.pick(POLICIES);
  const isCron = random.chance(0.6);
  const first: ScheduleOptions = isCron ? { cron: `*/${minutes} * * * *`, missed } : { everyMs: periodMs, missed };
  const hasExtraRuns = isCron && random.chance(0.3);
  const versions = [
    first,
    ...(isCron && random.chance(0.4) ? [{ cron: `0-59/${minutes} * * * *`, timeZone: 'Europe/Berlin', missed }] : []),
    ...(hasExtraRuns ? [{ cron: '* * * * *', missed }] : []),
    ...(missed !== 'all' && random.chance(0.2) ? [{ ...first, missed: 'all' as const }] : []),
  ];
  return { name, versions, periodMs, hasExtraRuns, missed };
}
