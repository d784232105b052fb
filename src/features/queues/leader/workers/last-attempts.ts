/** Tells a worker which of its jobs become dead if their delivery fails. settlements.ts makes that decision. */
import type { JobRange, QueueSettings, TakenRange } from '../../../../protocol/index.ts';
import { offsetsOf, type Queue, rangesOf } from '../../machine/index.ts';
import { attemptsOf, policyOf } from './retry-policy.ts';

export interface LastAttempts {
  /** The jobs that become dead if this delivery fails. */
  readonly lastAttempts?: readonly JobRange[] | undefined;
  /** The jobs whose attempts start over if this delivery stores a new step. */
  readonly lastAttemptsOfStep?: readonly JobRange[] | undefined;
}

export function lastAttemptsAmong(
  taken: readonly TakenRange[],
  state: Queue | undefined,
  settings: QueueSettings,
): LastAttempts | undefined {
  if (taken.length === 0) return undefined;
  const [ofJob, ofStep]: [JobRange[], JobRange[]] = [[], []];
  for (const { grant, deliveries, ...range } of taken) {
    const limitOf = (offset: number): number => policyOf(state, settings, offset).maxDeliveries;
    const isLast = (offset: number): boolean => attemptsOf({ ...state?.find(offset), deliveries }) >= limitOf(offset);
    const mayRestart = (offset: number): boolean => settings.retries === 'step' && limitOf(offset) > 1;
    const jobsAt = (offsets: readonly number[]): JobRange[] => rangesOf(offsets).map((jobs) => ({ ...jobs, grant }));
    const last = offsetsOf([range]).filter((offset) => deliveries >= limitOf(offset) && isLast(offset));
    ofJob.push(...jobsAt(last.filter((offset) => !mayRestart(offset))));
    ofStep.push(...jobsAt(last.filter(mayRestart)));
  }
  return {
    ...(ofJob.length > 0 && { lastAttempts: ofJob }),
    ...(ofStep.length > 0 && { lastAttemptsOfStep: ofStep }),
  };
}
