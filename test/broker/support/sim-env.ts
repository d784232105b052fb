/** The environment of one simulated process: simulated time, seeded randomness, and a log that tests read. */
import type { Env, Logger, TimerHandle } from '../../../src/base/env.ts';
import { SimTime } from '../../../src/testing/sim-time.ts';
import { seededRandom } from '../../support/model-tree.ts';

export { SimTime, seededRandom };

export interface LogLine {
  readonly level: string;
  readonly message: string;
  readonly fields: object;
}

/** The lifetime of one simulated process. Its timers do not fire after it ends. */
export interface Life {
  isOver: boolean;
  /** How far its wall clock is from the true time; may jump. */
  skewMs: number;
  /** The process is paused until then, as by SIGSTOP. Overdue timers fire afterward, repeating ones only once. */
  heldUntilMs?: number;
}

export function simEnv(time: SimTime, seed: number, lines: LogLine[], life: Life = { isOver: false, skewMs: 0 }): Env {
  const random = seededRandom(seed);
  const log = (level: string) => (fields: object, message: string) => {
    lines.push({ level, message, fields });
  };
  const logger: Logger = {
    debug: log('debug'),
    info: log('info'),
    warn: log('warn'),
    error: log('error'),
    fatal: log('fatal'),
    child: () => logger,
  };
  const add = (delayMs: number, periodMs: number | undefined, fn: () => void): TimerHandle => {
    const run = (): void => {
      const heldMs = (life.heldUntilMs ?? 0) - time.nowMs;
      if (life.isOver) timer.cancel();
      else if (heldMs <= 0) fn();
      else if (periodMs === undefined) timer = time.add(heldMs, undefined, run);
    };
    let timer = time.add(delayMs, periodMs, run);
    return { cancel: () => timer.cancel() };
  };
  return {
    clock: { nowMs: () => time.nowMs + life.skewMs, monotonicMs: () => time.nowMs },
    timers: {
      after: (delayMs, fn) => add(delayMs, undefined, fn),
      every: (periodMs, fn) => add(periodMs, periodMs, fn),
      soon: (fn) => void add(0, undefined, fn),
    },
    random: { next: random, bytes: (count) => Uint8Array.from({ length: count }, () => Math.floor(random() * 256)) },
    logger,
  };
}
