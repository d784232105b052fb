/**
 * Stream names. Up to 0.11.0, the name of a job without a key became the key of its record on a topic with streams, and
 * a mark in JOB_HEADER carried the name and the delay. That is the *released form*. Logs, dead letters, outboxes and
 * backups have such records. This module applies their marks. New jobs use the table of names in leader/options/, and
 * new features need not combine with stream names.
 */
export { MarkedJobs, markedIn } from './marked-jobs.ts';
export { findHolderInStream, findInStream, hasPredecessor, indexedReads } from './name-index.ts';
export { keepRedrivenNames, replacedWhileDead, restoreRedrivenHolders } from './redriven-names.ts';
