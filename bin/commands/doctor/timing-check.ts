/**
 * Checks the clock and the event loop, and proposes timeouts that suit this machine. Elections and leases only use the
 * monotonic clock. The wall clock is used for append times, which never decrease within a partition, and for retention
 * by age.
 */
import { type Finding, failure, ok, warning } from './finding.ts';

export interface ClockReadings {
  /** The samples, in the order in which they were taken. */
  readonly samples: readonly { readonly wallMs: number; readonly monotonicMs: number }[];
}

/** A step of this size cannot be explained by the resolution of Date.now() or by a late sample. */
const CLOCK_STEP_MS = 5;
/** NTP corrects a clock by at most 500 ppm; the rest is a margin for rounding. */
const DRIFT_PPM_MAX = 1_000;

export function checkClock({ samples }: ClockReadings): Finding {
  const check = 'clock';
  const [first, last] = [samples[0]!, samples.at(-1)!];
  const observedMs = last.monotonicMs - first.monotonicMs;
  const offset = ({ wallMs, monotonicMs }: (typeof samples)[number]): number => wallMs - monotonicMs;
  let largestMs = 0;
  for (let at = 1; at < samples.length; at++) {
    const stepMs = offset(samples[at]!) - offset(samples[at - 1]!);
    if (Math.abs(stepMs) > Math.abs(largestMs)) largestMs = stepMs;
  }
  const over = `over ${(observedMs / 1e3).toFixed(1)} s`;
  if (Math.abs(largestMs) >= CLOCK_STEP_MS) {
    const advice =
      'append times stop until the clock has caught up, and retention by age is wrong by the same time; configure NTP to slew the clock instead of stepping it';
    return warning(check, `the wall clock jumped by ${largestMs.toFixed(1)} ms ${over}`, advice);
  }
  const driftMs = offset(last) - offset(first);
  const driftPpm = observedMs === 0 ? 0 : (driftMs / observedMs) * 1e6;
  // A drift within the resolution of the clock means nothing over a short time.
  if (Math.abs(driftMs) >= CLOCK_STEP_MS && Math.abs(driftPpm) > DRIFT_PPM_MAX) {
    return warning(check, `the wall clock drifts by ${driftPpm.toFixed(0)} ppm ${over}`, 'check the time service');
  }
  return ok(check, `no jump ${over}`);
}

export interface EventLoopReadings {
  readonly observedMs: number;
  /** Delay of timers beyond their period. */
  readonly p99Ms: number;
  readonly maxMs: number;
  /** raft.electionMsMin of the node. */
  readonly electionMsMin: number;
}

export function checkEventLoop({ observedMs, p99Ms, maxMs, electionMsMin }: EventLoopReadings): Finding {
  const check = 'event loop';
  const found = `stalls of ${p99Ms.toFixed(1)} ms (p99), ${maxMs.toFixed(1)} ms (longest) in ${observedMs} ms while idle`;
  if (maxMs >= electionMsMin) {
    const reason = `a leader that stalls for ${electionMsMin} ms loses its leadership`;
    return failure(check, found, `${reason}: give the node a dedicated processor, or raise raft.electionMsMin`);
  }
  if (maxMs >= electionMsMin / 4) {
    const advice =
      'under load such stalls may cause elections: look for CPU throttling (cgroup cpu.max) and other busy processes';
    return warning(check, found, advice);
  }
  return ok(check, found);
}

export interface TimeoutReadings {
  /** p99.9 of one durable write. */
  readonly flushMs: number;
  /** Longest stall of the idle event loop. */
  readonly stallMs: number;
}

export interface ProposedTimeouts {
  readonly heartbeatMs: number;
  readonly electionMsMin: number;
  readonly electionMsMax: number;
  readonly why: string;
}

const HEARTBEAT_MS = 40;
const ELECTION_MS_MIN = 200;
const HEARTBEATS_PER_ELECTION = 5;
/** Candidate and voter each write both slots of the hard state. */
const WRITES_PER_VOTE = 4;
/** An election that takes half of the timeout ends before the next one begins. */
const MARGIN = 2;
const TIMEOUT_STEP_MS = 10;

/** Proposes timeouts for the measured worst case. They are never below the defaults, which are already short. */
export function proposeTimeouts({ flushMs, stallMs }: TimeoutReadings): ProposedTimeouts {
  const voteMs = WRITES_PER_VOTE * flushMs + stallMs;
  const electionMsMin = roundUp(Math.max(ELECTION_MS_MIN, MARGIN * voteMs));
  const heartbeatMs = Math.max(
    HEARTBEAT_MS,
    Math.floor(electionMsMin / HEARTBEATS_PER_ELECTION / TIMEOUT_STEP_MS) * TIMEOUT_STEP_MS,
  );
  const why = `a vote may take ${voteMs.toFixed(1)} ms on this machine: ${WRITES_PER_VOTE} durable writes and one stall`;
  return { heartbeatMs, electionMsMin, electionMsMax: 2 * electionMsMin, why };
}

function roundUp(ms: number): number {
  return Math.ceil(ms / TIMEOUT_STEP_MS) * TIMEOUT_STEP_MS;
}
