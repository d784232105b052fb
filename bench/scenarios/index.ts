/** All scenarios in the order in which `all` runs them. */

import type { Scenario } from '../scenario.ts';
import { archive } from './archive.ts';
import { backup } from './backup.ts';
import { badClients } from './bad-clients.ts';
import { bullmq } from './bullmq.ts';
import { delays } from './delays.ts';
import { eventStore } from './event-store.ts';
import { failover } from './failover.ts';
import { fanout } from './fanout.ts';
import { http } from './http.ts';
import { idle } from './idle.ts';
import { jobResult } from './job-result.ts';
import { kafka } from './kafka.ts';
import { large } from './large.ts';
import { latency } from './latency.ts';
import { limit } from './limit.ts';
import { memory } from './memory.ts';
import { mirror } from './mirror.ts';
import { mixed } from './mixed.ts';
import { pack } from './pack.ts';
import { paths } from './paths.ts';
import { peers } from './peers.ts';
import { pipelines } from './pipelines.ts';
import { produce } from './produce.ts';
import { rate } from './rate.ts';
import { readers } from './readers.ts';
import { reminders } from './reminders.ts';
import { singles } from './singles.ts';
import { snapshot } from './snapshot.ts';
import { streams } from './streams.ts';
import { tls } from './tls.ts';
import { urgent } from './urgent.ts';
import { work } from './work.ts';

export const SCENARIOS: readonly Scenario[] = [
  mixed,
  limit,
  snapshot,
  produce,
  tls,
  latency,
  rate,
  singles,
  fanout,
  readers,
  http,
  failover,
  large,
  pack,
  archive,
  streams,
  work,
  reminders,
  urgent,
  jobResult,
  mirror,
  backup,
  paths,
  memory,
  idle,
  badClients,
  peers,
  delays,
  pipelines,
  bullmq,
  eventStore,
  kafka,
];
