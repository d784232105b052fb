/**
 * The item that says that the jobs of a topic need feature level 12. It precedes the items that need that level, and
 * its import raises the level. A tool of an earlier release does not know its feature, and refuses the whole state.
 */
import { concurrently } from '../copy/concurrently.ts';
import { prepareForJobs } from '../copy/job-options.ts';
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
    concurrently(items, ({ topic, value }) =>
      prepareForJobs(client, topic, value.hasJobOptions, conditions.get(topic)),
    ),
};

export function jobLevelItem(topic: string, hasJobOptions: boolean): StateItem<JobLevelValue> {
  return { feature: JOB_LEVEL, topic, key: '-', value: { hasJobOptions } };
}
