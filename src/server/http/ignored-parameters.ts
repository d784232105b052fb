/**
 * Query parameters that are accepted and have no effect.
 * @compat 0.12.0: its Python client and the clients generated from its OpenAPI document send them.
 */
import type { OperationName } from '../../protocol/index.ts';

const OF_TOPIC = ['trimDeleted', 'jobOptions', 'settings', 'archive'];

/** The order is that of the OpenAPI document, from which generated Java clients take their signatures. */
export const IGNORED_PARAMETERS: Readonly<Partial<Record<OperationName | 'takeJobs', readonly string[]>>> = {
  describeTopic: OF_TOPIC,
  promoteTopic: OF_TOPIC,
  listTopics: OF_TOPIC,
  syncConsumer: ['awaited'],
  createQueue: ['retrySettings'],
  setQueue: ['retrySettings'],
  describeQueue: ['retrySettings', 'stuck'],
  listQueues: ['retrySettings'],
  listJobs: ['blockers', 'details'],
  findJobs: ['details'],
  jobResult: ['errors'],
  getJob: ['blockers', 'options', 'causes'],
  takeJobs: ['names', 'stalled'],
  overview: ['jobs'],
};
