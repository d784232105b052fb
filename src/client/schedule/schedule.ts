/**
 * Schedules run a handler or append a record at certain times, once for all processes of an application. This file
 * creates and lists them. state.ts has the states of a run, and runner.ts the work of one process.
 */
import { LogError, nameProblem, SCHEDULES_TOPIC, shown } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';
import { randomProducerId } from '../producer/producer-options.ts';
import { admit } from './admission.ts';
import { Runner, type RunnerHost, type ScheduleHandler } from './runner.ts';
import type { ScheduledRecord } from './scheduled-record.ts';
import { nextDueMs, redefined, type ScheduleState } from './state.ts';
import { ScheduleStore, unreadableError } from './store.ts';
import { type Missed, type Times, timesOf } from './times.ts';

export type { ScheduledRun, ScheduleHandler } from './runner.ts';
export type { ScheduledRecord } from './scheduled-record.ts';
export type { ScheduleState } from './state.ts';

export interface ScheduleOptions {
  /** Minute, hour, day of the month, month and day of the week, such as `0 3 * * *`. */
  readonly cron?: string;
  /** In place of `cron`: the time between two runs. */
  readonly everyMs?: number;
  /** The time zone of `cron`. Default: UTC. */
  readonly timeZone?: string;
  /** How many of the runs that were due while no process was alive are made up for. Default: the latest one. */
  readonly missed?: Missed;
  /** Time limit of one attempt of a handler. Then its signal aborts and the attempt has failed. Default: none. */
  readonly timeoutMs?: number;
}

export interface Schedule extends AsyncDisposable {
  readonly name: string;
  /** This process begins no more runs. Resolves when its handler has returned or timed out. */
  stop(): Promise<void>;
}

export interface ScheduleInfo extends Times, Pick<ScheduleState, 'runs' | 'lastMs' | 'abandoned' | 'failure'> {
  readonly name: string;
  /** When the next run is due. In the past: it is running or failing, or no process is alive. */
  readonly nextMs: number;
}

export interface OpenSchedule extends Schedule {
  /** Stops the schedule and aborts its handler, because the client closes. */
  abort(): void;
}

export interface ScheduleHost extends RunnerHost {
  onScheduleOpened(schedule: OpenSchedule): void;
  onScheduleClosed(schedule: OpenSchedule): void;
}

const TIMEOUT_MS_MAX = 366 * 86_400_000;
/** The runners of each client by schedule, oldest first. Only the newest one begins runs. */
const RUNNERS = new WeakMap<ScheduleHost, Map<string, Runner[]>>();

/** Resolves when the schedule is durable: from then on some process runs it, as long as one is alive. */
export async function openSchedule(
  host: ScheduleHost,
  name: string,
  options: ScheduleOptions,
  run: ScheduledRecord | ScheduleHandler,
): Promise<Schedule> {
  const problem = nameProblem('schedule', name);
  if (problem !== undefined) throw new LogError('INVALID', problem);
  checkOptions('schedule()', options, { cron: true, everyMs: true, timeZone: true, missed: true, timeoutMs: true });
  if (typeof run !== 'function' && typeof run?.topic !== 'string') {
    throw new LogError('INVALID', `A schedule runs a function, or appends { topic, value }, not ${shown(run)}.`);
  }
  const times = timesOf(options);
  const { timeoutMs } = options;
  if (timeoutMs !== undefined) {
    if (typeof run !== 'function') throw new LogError('INVALID', 'timeoutMs limits a handler, not a record.');
    integer('timeoutMs', timeoutMs, 1, TIMEOUT_MS_MAX);
  }
  const store = new ScheduleStore(host, name);
  const runner = new Runner(host, store, { name, run, timeoutMs });
  // The first lookup in a cluster creates the topic.
  await host.directory.lookup(SCHEDULES_TOPIC);
  await admit(host, name, run);
  await define(host, store, times);
  host.checkOpen();
  return start(host, name, runner);
}

/** A stream whose state is unreadable is reported as a failure, and hides no other schedule. */
export async function* listSchedules(
  host: RunnerHost,
  streams: AsyncIterable<{ readonly stream: string }>,
): AsyncGenerator<ScheduleInfo> {
  try {
    for await (const { stream: name } of streams) {
      const last = await new ScheduleStore(host, name).inspect();
      if (last?.state !== undefined) yield infoOf(name, last.state);
      else if (last) host.failures.report({ kind: 'schedule-failed', schedule: name, error: unreadableError(name) });
    }
  } catch (error) {
    // The cluster has never had a schedule.
    if (!LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
  }
}

function infoOf(name: string, state: ScheduleState): ScheduleInfo {
  const { cron, everyMs, timeZone, missed, runs, lastMs, abandoned, failure } = state;
  return {
    name,
    ...(cron === undefined ? { everyMs } : { cron }),
    timeZone,
    missed,
    runs,
    ...(lastMs !== undefined && { lastMs }),
    ...(abandoned !== undefined && { abandoned }),
    ...(failure !== undefined && { failure }),
    nextMs: nextDueMs(state),
  };
}

async function define({ platform }: ScheduleHost, store: ScheduleStore, times: Times): Promise<void> {
  for (;;) {
    const last = await store.inspect();
    const nowMs = platform.clock.nowMs();
    const state =
      last?.state === undefined
        ? { ...times, id: randomProducerId(platform), runs: 0, afterMs: nowMs }
        : redefined(last.state, times, nowMs);
    if ((await store.write(last, state)) !== undefined) return;
  }
}

/** The runner takes over from earlier ones of the same name on this client, until it is stopped. */
function start(host: ScheduleHost, name: string, runner: Runner): Schedule {
  const byName = RUNNERS.get(host) ?? new Map<string, Runner[]>();
  RUNNERS.set(host, byName);
  const earlier = byName.get(name) ?? [];
  void earlier.at(-1)?.pause();
  byName.set(name, [...earlier, runner]);
  const stop = (): Promise<void> => {
    const others = byName.get(name)?.filter((other) => other !== runner) ?? [];
    if (others.length === 0) byName.delete(name);
    else byName.set(name, others);
    others.at(-1)?.resume();
    host.onScheduleClosed(schedule);
    return runner.pause();
  };
  const abort = (): void => {
    void stop();
    runner.abort();
  };
  const schedule: OpenSchedule = { name, stop, abort, [Symbol.asyncDispose]: stop };
  host.onScheduleOpened(schedule);
  runner.resume();
  return schedule;
}
