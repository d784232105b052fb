/**
 * The fields of results that HTTP responses have only on request, because clients that were generated from the OpenAPI
 * document of 0.5.0 fail on fields that it lacks.
 */
import {
  type JobDetails,
  type JobList,
  LogError,
  type OperationName,
  type Overview,
  type TopicInfo,
} from '../../protocol/index.ts';
import type { HttpRequest } from './exchange.ts';

export interface OptIn {
  /** The name of a query parameter. */
  readonly parameter: string;
  readonly description: string;
  /** Removes the fields from a result. */
  readonly omit: (result: object) => object;
}

const TRIM_DELETED = { parameter: 'trimDeleted', description: 'Adds `trimDeleted` to `retention`, if it is set.' };

function withoutTrimDeleted(topic: object): object {
  const { trimDeleted: _, ...retention } = (topic as TopicInfo).retention;
  return { ...topic, retention };
}

export const OPT_INS: Readonly<Partial<Record<OperationName, OptIn>>> = {
  describeTopic: { ...TRIM_DELETED, omit: withoutTrimDeleted },
  promoteTopic: { ...TRIM_DELETED, omit: withoutTrimDeleted },
  listTopics: {
    ...TRIM_DELETED,
    omit: (result) => ({ ...result, topics: (result as { topics: object[] }).topics.map(withoutTrimDeleted) }),
  },
  listJobs: {
    parameter: 'blockers',
    description: 'Adds `blockedBy` to waiting jobs.',
    omit: (result) => ({ ...result, jobs: (result as JobList).jobs.map(({ blockedBy: _, ...job }) => job) }),
  },
  getJob: {
    parameter: 'blockers',
    description: 'Adds `blockedBy`, `reason` and `behind` to `waitsFor`.',
    omit(result) {
      const { waitsFor: wait } = result as JobDetails;
      if (wait?.kind !== 'worker') return result;
      const { blockedBy: _blockedBy, reason: _reason, behind: _behind, ...waitsFor } = wait;
      return { ...result, waitsFor };
    },
  },
  overview: {
    parameter: 'jobs',
    description: 'Adds `jobs`, the counts by state, to each queue.',
    omit: (result) => ({ ...result, queues: (result as Overview).queues.map(({ jobs: _, ...queue }) => queue) }),
  },
};

/** @throws LogError INVALID */
export function isOptedIn({ query }: HttpRequest, parameter: string): boolean {
  const value = query[parameter] ?? 'false';
  if (value !== 'true' && value !== 'false') throw new LogError('INVALID', `${parameter} must be true or false.`);
  return value === 'true';
}
