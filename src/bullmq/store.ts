/** The topics of one BullMQ queue, and the state that its Queue, Worker and QueueEvents objects share in a process. */

import type { Client, WorkQueue } from '../client/index.ts';
import { ActiveJobs } from './active.ts';
import { Appender } from './appender.ts';
import { Cells } from './cells.ts';
import { plainJson } from './codec.ts';
import { unless } from './errors.ts';
import { Events } from './events.ts';
import { Expiry } from './expiry.ts';
import { Journals } from './journals.ts';
import { Limiter } from './limiter.ts';
import { Metrics } from './metrics.ts';
import { JobIds } from './names.ts';
import { Notices } from './notices.ts';
import type { StoredJob } from './records.ts';
import { Retention } from './retention.ts';
import { DAY_MS, type Report } from './timing.ts';
import { Turns } from './turns.ts';
import { Warnings } from './warnings.ts';

export interface Store {
  readonly client: Client;
  readonly topic: string;
  readonly queue: WorkQueue<StoredJob, string>;
  readonly ids: JobIds;
  readonly cells: Cells;
  readonly notices: Notices;
  readonly journals: Journals;
  readonly appender: Appender;
  readonly events: Events;
  readonly retention: Retention;
  readonly expiry: Expiry;
  readonly metrics: Metrics;
  readonly limiter: Limiter;
  readonly turns: Turns;
  readonly active: ActiveJobs;
  readonly warnings: Warnings;
  /** Aborts when the last object of the queue has closed. */
  readonly closed: AbortSignal;
  /** Emits the failure of background work as an `error` event. */
  readonly report: Report;
  /** When this process last checked whether housekeeping is due. */
  keptHouseMs: number;
}

/** BullMQ decides when a job has failed for good, so the node's limits are at their maximum. */
const QUEUE_SETTINGS = { maxDeliveries: 1_000_000, maxCrashes: 10_000, retries: 'job' } as const;
const EVENTS_RETENTION = { maxAgeMs: DAY_MS, maxBytes: 64 * 1024 * 1024 };

/** Creates the topics that are missing. Existing ones keep their retention. */
export async function openStore(client: Client, topic: string, closed: AbortSignal, report: Report): Promise<Store> {
  const { admin } = client;
  const sides = [
    { name: `${topic}.events`, retention: EVENTS_RETENTION },
    { name: `${topic}.state`, streams: true, retention: { trimDeleted: true } },
  ];
  const [queue] = await Promise.all([
    client.queue(topic, { ...QUEUE_SETTINGS, codec: plainJson<StoredJob>() }),
    ...sides.map(
      async (spec) => (await unless(admin.describeTopic(spec.name), 'TOPIC_NOT_FOUND')) ?? admin.ensureTopic(spec),
    ),
  ]);
  const cells = new Cells(client, `${topic}.state`);
  const notices = new Notices(cells);
  const journals = new Journals(client.topic(`${topic}.steps`, plainJson()), topic);
  const expiry = new Expiry(client, topic);
  return {
    client,
    topic,
    queue,
    ids: new JobIds(await admin.describeTopic(topic)),
    cells,
    notices,
    journals,
    appender: new Appender(queue, notices),
    events: new Events(client.topic(`${topic}.events`), report),
    retention: new Retention({ admin, topic, queue, cells, journals, expiry }, report),
    expiry,
    metrics: new Metrics(cells, report),
    limiter: new Limiter(cells, report),
    turns: new Turns(),
    active: new ActiveJobs(),
    warnings: new Warnings(topic),
    closed,
    report,
    keptHouseMs: 0,
  };
}

export async function flushStore({ events, retention, metrics, limiter }: Store): Promise<void> {
  await Promise.all([events.flush(), retention.flush(), metrics.flush(), limiter.flush()]);
}
