/**
 * The delay of a job is changed to ten years around its due time, while its leader changes. If the call reports a
 * change, the job does not start before a second call shortens the delay. Either way, the job runs in the end.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { JOB_DELAY_MS_MAX } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload } from '../workloads/workload.ts';
import { none, settleDelayed, untilOver } from './settling.ts';

const [TOPIC, QUEUE] = ['carts', 'expire'];
const DELAY_MS = 300;
const JOBS_MAX = 30;

export const CHANGED_DELAYS: Workload = {
  name: 'changed-delays',
  chance: 0.04,
  create: () => ({ run: changeDelays }),
};

async function changeDelays(it: SimClient): Promise<void> {
  const { random, sdk, world } = it;
  const { admin } = sdk;
  const delay = (job: string, afterMs: number): Promise<{ readonly records: number }> =>
    admin.run('delayJob', { topic: TOPIC, queue: QUEUE, job, afterMs });
  await retry(it, [], () => admin.ensureTopic({ name: TOPIC }));
  await retry(it, [], () => admin.ensureQueue({ topic: TOPIC, name: QUEUE, holdMs: SESSION_MS, maxDeliveries: 1_000 }));
  const queue = sdk.topic(TOPIC, utf8).queue(QUEUE);
  const started = new Set<string>();
  const worker = queue.work(({ id }) => void started.add(id));
  const owed: string[] = [];
  const moved: string[] = [];
  for (let count = 0; count < JOBS_MAX && !world.isOver; count += 1) {
    const job = await orUndefined(queue.enqueue({ value: 'cart', afterMs: DELAY_MS }));
    await it.sleep(random.below(DELAY_MS + 50));
    if (job === undefined) continue;
    const change = await orUndefined(delay(job.id, JOB_DELAY_MS_MAX));
    // A change with an unknown outcome may take effect at any time.
    if (change !== undefined) owed.push(job.id);
    if (change?.records === 1) moved.push(job.id);
    if (random.below(4) > 0) continue;
    await admin.transferLeader(TOPIC, 0, random.pick([...world.cluster.nodes.keys()])).catch(none);
  }
  await untilOver(it);
  await it.sleep(2 * DELAY_MS);
  const early = moved.find((id) => started.has(id));
  if (early !== undefined) throw new Violation(`job ${early} of ${TOPIC} has started, although its delay was changed`);
  // A retried request can report no change although its first attempt has made one.
  for (const id of owed) if (!started.has(id)) await retry(it, ['NOT_FOUND'], () => delay(id, 1));
  await settleDelayed(it, () => {
    const missing = owed.find((id) => !started.has(id));
    return missing && `job ${missing} of ${TOPIC} has not started after its delay was shortened`;
  });
  await worker.drain().catch(none);
  world.done['changed delay'] = moved.length;
}
