import { NAMED_JOBS } from '../names/workload.ts';
import { JOB_OPTIONS } from '../options/workload.ts';
import { STORED_SCHEDULES } from '../schedules/stored-workload.ts';
import { SCHEDULES } from '../schedules/workload.ts';
import { STEPS } from '../steps/workload.ts';
import type { Workload } from '../workloads/workload.ts';
import { CHANGED_DELAYS } from './changed-delays.ts';
import { COMPLETED_JOBS } from './completed-jobs.ts';
import { CROWDED_QUEUE } from './crowded-queue.ts';
import { DELETED_QUEUES } from './deleted-queues.ts';
import { DROP_JOBS } from './drop-jobs.ts';
import { DROPPED_TOPICS } from './dropped-topics.ts';
import { FAILED_ATTEMPTS } from './failed-attempts.ts';
import { GROWING_ORDER } from './growing-order.ts';
import { HELD_JOBS } from './held-jobs.ts';
import { HISTORY } from './history.ts';
import { JOB_ORDER } from './job-order.ts';
import { KEPT_JOBS } from './kept-jobs.ts';
import { LEASES } from './leases.ts';
import { MANUAL_TAKES } from './manual-takes.ts';
import { ON_CALL } from './on-call.ts';
import { PRIORITIES } from './priorities.ts';
import { QUEUE_EXPIRY } from './queue-expiry.ts';
import { QUEUE_SETTINGS } from './queue-settings.ts';
import { RECREATED_QUEUES } from './recreated-queues.ts';
import { REDRIVES } from './redrives.ts';
import { SLOW_RATES } from './slow-rates.ts';
import { WORKER_CONTROLS } from './worker-controls.ts';

/** The workloads of schedules, steps and the administration of queues. */
export const JOB_WORKLOADS: readonly Workload[] = [
  SCHEDULES,
  STEPS,
  QUEUE_SETTINGS,
  DROP_JOBS,
  QUEUE_EXPIRY,
  KEPT_JOBS,
  FAILED_ATTEMPTS,
  REDRIVES,
  GROWING_ORDER,
  ON_CALL,
  PRIORITIES,
  LEASES,
  NAMED_JOBS,
  DELETED_QUEUES,
  HISTORY,
  HELD_JOBS,
  CROWDED_QUEUE,
  JOB_OPTIONS,
  STORED_SCHEDULES,
  WORKER_CONTROLS,
  SLOW_RATES,
  COMPLETED_JOBS,
  DROPPED_TOPICS,
  JOB_ORDER,
  MANUAL_TAKES,
  RECREATED_QUEUES,
  CHANGED_DELAYS,
];
