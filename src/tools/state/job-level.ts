/**
 * The item that says that a topic may have job options, named jobs or carried jobs. It precedes the items that describe
 * those jobs, and its import turns job options on if the source had them.
 */
import { concurrently } from '../copy/concurrently.ts';
import { useJobOptions } from '../copy/job-options.ts';
import type { FeatureState } from './feature-state.ts';
import type { StateItem } from './items.ts';
import { QUEUES } from './queue-items.ts';

export const JOB_LEVEL = 'job-level';

interface JobLevelValue {
  readonly hasJobOptions: boolean;
}

export const jobLevelState: FeatureState<JobLevelValue> = {
  stages: ['prepare'],
  exportState: QUEUES,

  importState: ({ client, conditions }, items) =>
    concurrently(
      items.filter(({ value }) => value.hasJobOptions),
      ({ topic }) => useJobOptions(client, topic, conditions.get(topic)),
    ),
};

export function jobLevelItem(topic: string, hasJobOptions: boolean): StateItem<JobLevelValue> {
  return { feature: JOB_LEVEL, topic, key: '-', value: { hasJobOptions } };
}
