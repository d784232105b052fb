/**
 * All scenarios in the order in which `all` runs them: the usual load, the machine, single components, then whole
 * clusters.
 */

import type { Scenario } from '../scenario.ts';
import { archive } from './archive.ts';
import { backup } from './backup.ts';
import { badClients } from './bad-clients.ts';
import { bullmq } from './bullmq.ts';
import { codec } from './codec.ts';
import { cold } from './cold.ts';
import { consume } from './consume.ts';
import { delays } from './delays.ts';
import { durableStreams } from './durable-streams.ts';
import { eventStore } from './event-store.ts';
import { failover } from './failover.ts';
import { failures } from './failures.ts';
import { fanout } from './fanout.ts';
import { followers } from './followers.ts';
import { groups } from './groups.ts';
import { grow } from './grow.ts';
import { growth } from './growth.ts';
import { http } from './http.ts';
import { idle } from './idle.ts';
import { job } from './job.ts';
import { jobList } from './job-list.ts';
import { jobResult } from './job-result.ts';
import { jobStart } from './job-start.ts';
import { kafka } from './kafka.ts';
import { large } from './large.ts';
import { latency } from './latency.ts';
import { limit } from './limit.ts';
import { memory } from './memory.ts';
import { mirror } from './mirror.ts';
import { mixed } from './mixed.ts';
import { names } from './names.ts';
import { pack } from './pack.ts';
import { paths } from './paths.ts';
import { peers } from './peers.ts';
import { pipelines } from './pipelines.ts';
import { produce } from './produce.ts';
import { raftCore } from './raft-core.ts';
import { rate } from './rate.ts';
import { readers } from './readers.ts';
import { recovery } from './recovery.ts';
import { reminders } from './reminders.ts';
import { singles } from './singles.ts';
import { snapshot } from './snapshot.ts';
import { start } from './start.ts';
import { storedSchedules } from './stored-schedules.ts';
import { streams } from './streams.ts';
import { takeover } from './takeover.ts';
import { tls } from './tls.ts';
import { topics } from './topics.ts';
import { turns } from './turns.ts';
import { urgent } from './urgent.ts';
import { work } from './work.ts';

export const SCENARIOS: readonly Scenario[] = [
  mixed,
  limit,
  codec,
  raftCore,
  snapshot,
  produce,
  tls,
  latency,
  cold,
  rate,
  singles,
  consume,
  fanout,
  readers,
  http,
  failover,
  start,
  recovery,
  growth,
  large,
  grow,
  pack,
  archive,
  topics,
  groups,
  streams,
  followers,
  work,
  names,
  reminders,
  storedSchedules,
  urgent,
  turns,
  job,
  jobStart,
  jobResult,
  failures,
  mirror,
  backup,
  paths,
  memory,
  idle,
  badClients,
  durableStreams,
  peers,
  delays,
  takeover,
  pipelines,
  jobList,
  bullmq,
  eventStore,
  kafka,
];
