/** Schedules that the cluster runs itself, as they appear in requests and results. */
import type { JobOptions } from './job-options.ts';
import type { ScheduleStatus } from './schedule/status.ts';
import type { Times } from './schedule/times.ts';

/** The record of a stored schedule. Bytes that are not UTF-8 are in the fields that end with `Base64`. */
export interface ScheduleTemplate extends JobOptions {
  readonly key?: string | undefined;
  readonly keyBase64?: string | undefined;
  readonly value?: string | undefined;
  readonly valueBase64?: string | undefined;
  /** An object of strings, or a list of `{ key, value }` and `{ key, valueBase64 }`. */
  readonly headers?: unknown;
}

/** A schedule that the cluster runs. */
export interface StoredSchedule extends Times {
  readonly name: string;
  readonly topic: string;
  /** The caller that last stored it. Runs need its permissions. */
  readonly author: string;
  /** `standby`: the topic is a copy or demoted. `finished`: `maxRuns` is reached. */
  readonly status: ScheduleStatus | 'paused' | 'standby' | 'finished';
  readonly pausedBy?: 'user' | 'restore' | undefined;
  /** The number of runs that are done. */
  readonly runs: number;
  readonly maxRuns?: number | undefined;
  /** The number of failed runs that a later one has superseded. */
  readonly abandoned?: number | undefined;
  /** The due time of the last run that is done. */
  readonly lastMs?: number | undefined;
  /** The due time of the first run that is not done. Absent while no run will follow. */
  readonly nextMs?: number | undefined;
  /** While it is failing: the first scheduled time in the future. */
  readonly upcomingMs?: number | undefined;
  /** When an extra run was requested, until it begins. */
  readonly requestedMs?: number | undefined;
  /** Why the last attempt failed. */
  readonly failure?: string | undefined;
  /** Absent for a caller that may neither append nor read it. */
  readonly record?: ScheduleTemplate | undefined;
}

export interface StoredScheduleList {
  readonly schedules: readonly StoredSchedule[];
  /** The `after` of the next page. */
  readonly next?: string | undefined;
}

export interface ExportedSchedule {
  readonly name: string;
  readonly topic: string;
  /** The record of a run may be in the topic, and is not counted yet. */
  readonly isInFlight: boolean;
  /** Opaque JSON text for `importSchedules`. */
  readonly data: string;
}

export interface ScheduleExport {
  readonly schedules: readonly ExportedSchedule[];
  readonly next?: string | undefined;
}

export interface ScheduleImport {
  readonly skipped: readonly { readonly name: string; readonly reason: string }[];
  /** How many of the imported schedules wait for `resumeSchedule` because of `hold`. */
  readonly held: number;
}
