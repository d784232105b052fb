/** Every kind of data that a release can store. A new kind of stored data needs a file here. */
import type { Kind } from '../kind.ts';
import { addedPartitions } from './added-partitions.ts';
import { appendTimes } from './append-times.ts';
import { archive } from './archive.ts';
import { attempts } from './attempts.ts';
import { compaction } from './compaction.ts';
import { compression } from './compression.ts';
import { cursors, etags } from './cursors.ts';
import { delayedRecords, dueRecords } from './delayed-records.ts';
import { exactlyOnce } from './exactly-once.ts';
import { failedJobs } from './failed-jobs.ts';
import { groups } from './groups.ts';
import { history } from './history.ts';
import { jobOptions } from './job-options.ts';
import { kafkaGroups, kafkaTransactions } from './kafka.ts';
import { leasedJobs } from './leased-jobs.ts';
import { locks } from './locks.ts';
import { markedJobs } from './marked-jobs.ts';
import { outbox } from './outbox.ts';
import { packing } from './packing.ts';
import { producers } from './producers.ts';
import { changedDelays, deletedQueues } from './queue-changes.ts';
import { redrivenJobs } from './redriven-jobs.ts';
import { schedules } from './schedules.ts';
import { longSleeps, shortSleeps } from './sleeps.ts';
import { steps } from './steps.ts';
import { storedSchedules } from './stored-schedules.ts';
import { lostRecords, streams } from './streams.ts';
import { timelines } from './timelines.ts';
import { topics } from './topics.ts';
import { users } from './users.ts';
import { waitingJobs } from './waiting-jobs.ts';

export const KINDS: readonly Kind[] = [
  addedPartitions,
  appendTimes,
  archive,
  attempts,
  changedDelays,
  compaction,
  compression,
  cursors,
  delayedRecords,
  dueRecords,
  deletedQueues,
  etags,
  exactlyOnce,
  failedJobs,
  groups,
  history,
  jobOptions,
  kafkaGroups,
  kafkaTransactions,
  leasedJobs,
  locks,
  lostRecords,
  markedJobs,
  outbox,
  packing,
  producers,
  redrivenJobs,
  schedules,
  longSleeps,
  shortSleeps,
  steps,
  storedSchedules,
  streams,
  timelines,
  topics,
  users,
  waitingJobs,
];
