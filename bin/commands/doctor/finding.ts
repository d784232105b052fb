/** The result of one check of `logdrive doctor`. */

/** 'failure': do not run a node here. 'warning': a node works, with a disadvantage or risk given in `advice`. */
export type Level = 'ok' | 'warning' | 'failure';

export interface Finding {
  readonly check: string;
  readonly level: Level;
  /** Measured values. */
  readonly found: string;
  /** Why it matters and what to do; undefined if the level is 'ok'. */
  readonly advice: string | undefined;
}

const LEVELS: readonly Level[] = ['ok', 'warning', 'failure'];

export function ok(check: string, found: string): Finding {
  return { check, level: 'ok', found, advice: undefined };
}

export function warning(check: string, found: string, advice: string): Finding {
  return { check, level: 'warning', found, advice };
}

export function failure(check: string, found: string, advice: string): Finding {
  return { check, level: 'failure', found, advice };
}

export function worstOf(findings: readonly Finding[]): Level {
  return LEVELS[findings.reduce((worst, { level }) => Math.max(worst, LEVELS.indexOf(level)), 0)]!;
}
