/**
 * An operator looks jobs up by id and by key, while they arrive and fail. Each job postpones itself by a day until the
 * operator has released it, so it completes only through runJob().
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { jobIdOf, LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload } from '../workloads/workload.ts';
import { listOf, none, settle, untilOver } from './settling.ts';

const TOPIC = 'tickets';
const QUEUE = 'support';
const PARTITIONS = 2;
const KEYS = ['ann', 'bob', 'cyd'];
const DAY_MS = 24 * 3_600_000;

/** A job whose append was acknowledged. */
interface Ticket {
  readonly id: string;
  readonly key: string;
  readonly value: string;
  isReleased: boolean;
  isHandled: boolean;
  wasSeenCompleted: boolean;
}

export const ON_CALL: Workload = { name: 'on-call', chance: 0.04, create: () => ({ run: onCall }) };

async function onCall(it: SimClient): Promise<void> {
  const { random, sdk, world } = it;
  let topicId = 0;
  await retry(it, [], async () => {
    topicId = Number((await sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS })).id);
  });
  await retry(it, [], () =>
    sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, holdMs: SESSION_MS, maxDeliveries: 1_000 }),
  );
  const topic = sdk.topic(TOPIC, utf8);
  const tickets: Ticket[] = [];
  const worker = topic.queue(QUEUE).work(async (job) => {
    const ticket = tickets.find(({ id }) => id === job.id);
    if (ticket?.isReleased === true) ticket.isHandled = true;
    else await job.postpone({ afterMs: DAY_MS }).catch(none);
  });
  const append = async (): Promise<void> => {
    for (let n = 0; !world.isHealed; n += 1, await it.sleep(random.below(600))) {
      const record = { key: random.pick(KEYS), value: `ticket ${n}`, partition: random.below(PARTITIONS) };
      const offset = (await topic.append(record).catch(none))?.offset;
      if (offset === undefined) continue;
      const id = jobIdOf({ offset, headers: [] }, { topicId, partition: record.partition });
      tickets.push({ id, ...record, isReleased: false, isHandled: false, wasSeenCompleted: false });
    }
  };
  const look = async (): Promise<void> => {
    for (; !world.isHealed; await it.sleep(random.below(300))) {
      it.countOperation();
      if (tickets.length > 0 && random.chance(0.8)) await attend(it, random.pick(tickets));
      else await search(it, tickets, random.pick(KEYS));
    }
  };
  await Promise.all([append(), look()]);
  await untilOver(it);
  await settle(it, async () => {
    await Promise.all(tickets.filter(({ wasSeenCompleted }) => !wasSeenCompleted).map((ticket) => attend(it, ticket)));
    const open = tickets.find(({ wasSeenCompleted }) => !wasSeenCompleted);
    return open && `job ${open.id} has not completed in spite of runJob()`;
  });
  await worker.drain().catch(none);
}

/** Checks what getJob() says about a job, and runs the job if it is postponed. */
async function attend({ sdk: { admin } }: SimClient, ticket: Ticket): Promise<void> {
  const { id, key, value, wasSeenCompleted } = ticket;
  const job = await admin.getJob(TOPIC, QUEUE, id).catch((error: unknown) => {
    if (LogError.is(error) && error.code === 'NOT_FOUND') throw new Violation(`getJob() does not find job ${id}`);
    return none(error);
  });
  if (job === undefined) return;
  const { state, record } = job;
  const isRight =
    (state === 'completed' ? ticket.isHandled : !wasSeenCompleted) &&
    (record === undefined ? job.missing !== undefined : record.key === key && record.value === value);
  if (!isRight) throw new Violation(`getJob() has returned ${JSON.stringify(job)} for ${JSON.stringify(ticket)}`);
  if (state === 'completed') ticket.wasSeenCompleted = true;
  if (state !== 'postponed') return;
  ticket.isReleased = true;
  await admin.runJob(TOPIC, QUEUE, id).catch(none);
}

/** Checks that findJobs() returns each acknowledged job of a key exactly once. */
async function search({ sdk: { admin } }: SimClient, tickets: readonly Ticket[], key: string): Promise<void> {
  const expected = tickets.filter((ticket) => ticket.key === key);
  const found = await listOf(admin.findJobs(TOPIC, QUEUE, key)).catch(none);
  const wrong = found && expected.find(({ id }) => found.filter(({ job }) => job === id).length !== 1);
  if (wrong !== undefined) throw new Violation(`findJobs() has not returned job ${wrong.id} exactly once`);
}
