/**
 * One queue is deleted and created again while its leader changes. The next queue gets no job from before the deletion
 * began, and gets each job that was appended after the deletion was acknowledged.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { none, settle } from './settling.ts';

const [TOPIC, QUEUE] = ['reports', 'render'];
const SPEC = { topic: TOPIC, name: QUEUE, holdMs: SESSION_MS, deadLetters: false } as const;
const ROUNDS_MAX = 12;

export const RECREATED_QUEUES: Workload = {
  name: 'recreated-queues',
  chance: 0.04,
  create: (context) => ({ run: (it) => recreateQueues(it, context) }),
};

async function recreateQueues(it: SimClient, { fail }: WorkloadContext): Promise<void> {
  const { random, sdk, world } = it;
  const { admin } = sdk;
  const topic = sdk.topic(TOPIC, utf8);
  const append = async (): Promise<number | undefined> => (await orUndefined(topic.append({ value: 'job' })))?.offset;
  const moveLeader = (): Promise<unknown> =>
    admin.transferLeader(TOPIC, 0, random.pick([...world.cluster.nodes.keys()])).catch(none);
  await retry(it, [], () => admin.ensureTopic({ name: TOPIC }));
  await retry(it, [], () => admin.ensureQueue(SPEC));
  for (let round = 1; round <= ROUNDS_MAX && !world.isOver; round += 1) {
    const earlier = await append();
    const isAcknowledged = (await orUndefined(admin.deleteQueue(TOPIC, QUEUE).then(() => true))) === true;
    // A request with an unknown outcome could still delete the next queue.
    if (!isAcknowledged) return;
    if (random.below(2) === 0) await moveLeader();
    const owed = await append();
    if (random.below(2) === 0) await moveLeader();
    let isCreated = false;
    // A full disk can lose the end, and the queue is then refused.
    await retry(it, ['INVALID'], () => admin.ensureQueue(SPEC).then(() => (isCreated = true)));
    if (!isCreated) return;
    let isOwed = owed !== undefined;
    const worker = topic.queue(QUEUE).work(({ offset }) => {
      if (offset <= (earlier ?? -1)) fail(new Violation(`queue ${round} of ${TOPIC} repeats the job at ${offset}`));
      if (offset === owed) isOwed = false;
    });
    while (isOwed && !world.isOver) await it.sleep(100);
    await settle(it, () => (isOwed ? `queue ${round} of ${TOPIC} has missed the job at ${owed}` : undefined));
    await worker.drain().catch(none);
    world.done['recreated queue'] = round;
  }
}
