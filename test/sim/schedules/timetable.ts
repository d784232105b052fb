/** The options of one schedule in a run. Each process is a deployment with one of its versions. */
import type { ScheduleOptions } from '../../../src/client/schedule/schedule.ts';
import { EVERY_MS_MAX } from '../../../src/protocol/schedule/times.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { fromRange } from '../workloads/ranges.ts';
import { MINUTE_MS } from '../workloads/skip-time.ts';

const POLICIES = ['one', 'all', 'none'] as const;
/** The periods that cron can express, with forms of its syntax. */
const CRONS = new Map([
  [1_000, '* * * * * *'],
  [15_000, '*/15 * * * * ?'],
  [60 * MINUTE_MS, '@hourly'],
  [24 * 60 * MINUTE_MS, '0 0 * jan-dec sun-sat'],
]);

export interface Timetable {
  readonly name: string;
  readonly versions: readonly ScheduleOptions[];
  /** Every version has a run per period, at the same times. */
  readonly periodMs: number;
  /** Some versions also have runs between those. */
  readonly hasExtraRuns: boolean;
  /** The policy for missed runs that makes up for the fewest, of all versions. */
  readonly missed: (typeof POLICIES)[number];
  /** The highest `abandonAfterMs` of any process. */
  readonly abandonMsMax: number;
}

/** A period from the whole range, in whole seconds, because the oracle knows the time of a record no better. */
export function anyPeriod(random: Prng): number {
  return random.chance(0.25) ? random.pick([...CRONS.keys()]) : 1_000 * fromRange(random, 1, EVERY_MS_MAX / 1_000);
}

export function timetableWith(periodMs: number, name: string, random: Prng): Timetable {
  const missed = random.pick(POLICIES);
  const cron = random.chance(0.7) ? CRONS.get(periodMs) : undefined;
  const first: ScheduleOptions = cron === undefined ? { everyMs: periodMs, missed } : { cron, missed };
  const versions = random.chance(0.3) ? [first, { ...first, missed: 'all' as const }] : [first];
  return { name, versions, periodMs, hasExtraRuns: false, missed, abandonMsMax: random.pick([periodMs, EVERY_MS_MAX]) };
}

/** A timetable with a period of a few minutes. */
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
  return { name, versions, periodMs, hasExtraRuns, missed, abandonMsMax: 5 * MINUTE_MS };
}
