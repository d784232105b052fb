/**
 * Queues with a dead-letter topic of their own choice reject a job, and are deleted while their leader changes. Each
 * acknowledged rejection must get its letter in that topic, although the settings of the queue are gone.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { DEAD_LETTER_HEADER, type DeadLetter } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import type { Workload } from '../workloads/workload.ts';
import { none, settle, untilOver } from './settling.ts';

const [TOPIC, LETTERS] = ['returns', 'returns.refused'];
const QUEUES_MAX = 12;

export const DELETED_QUEUES: Workload = {
  name: 'deleted-queues',
  chance: 0.04,
  create: () => ({ run: deleteQueues }),
};

async function deleteQueues(it: SimClient): Promise<void> {
  const { random, sdk, world } = it;
  const { admin } = sdk;
  await retry(it, [], () => admin.ensureTopic({ name: TOPIC }));
  await retry(it, [], () => admin.ensureTopic({ name: LETTERS }));
  await retry(it, [], () => sdk.topic(TOPIC, utf8).append({ value: 'parcel' }));
  const owed: string[] = [];
  for (let count = 0; count < QUEUES_MAX && !world.isOver; count += 1) {
    const name = `q${count}`;
    await retry(it, [], () => admin.ensureQueue({ topic: TOPIC, name, holdMs: SESSION_MS, deadLetters: LETTERS }));
    if (await rejectJob(it, name)) owed.push(name);
    await admin.deleteQueue(TOPIC, name).catch(none);
    await admin.transferLeader(TOPIC, 0, random.pick([...world.cluster.nodes.keys()])).catch(none);
  }
  await untilOver(it);
  const queues = new Set<string>();
  // A read may end before the tail, so each poll continues the previous one.
  let from = { offset: 0 };
  await settle(it, async () => {
    const page = await sdk.topic(LETTERS, utf8).read({ from }).catch(none);
    if (page !== undefined) from = { offset: page.nextOffset };
    const headers = page?.records.flatMap((record) => record.headers.filter(({ key }) => key === DEAD_LETTER_HEADER));
    for (const { value } of headers ?? []) queues.add((JSON.parse(Buffer.from(value).toString()) as DeadLetter).queue);
    const missing = owed.find((name) => !queues.has(name));
    return missing && `the job that the deleted queue ${missing} rejected has no letter in ${LETTERS}`;
  });
  world.done['letter of a deleted queue'] = owed.length;
}

/** @returns whether a rejection was acknowledged. */
async function rejectJob(it: SimClient, name: string): Promise<boolean> {
  let isRejected = false;
  const queue = it.sdk.topic(TOPIC, utf8).queue(name);
  const worker = queue.work(async (job) => {
    if (await job.reject('damaged').then(() => true, none)) isRejected = true;
  });
  await it.waitFor(() => isRejected, SESSION_MS);
  await worker.drain().catch(none);
  return isRejected;
}
