/** What the workloads of queues, steps and schedules share: calls that may fail, and waiting for the final state. */
import { failure, type SimClient } from '../clients/client-world.ts';
import { type View, Violation } from '../invariants/view.ts';

const SETTLE_MS = 25_000;
/** How long work may remain before it is taken for a delay that a wrong clock has begun. */
const PATIENCE_MS = 8_000;
const POLL_MS = 100;

/** Ignores the failure of a request. @throws an error that is a defect. */
export function none(error: unknown): undefined {
  failure(error);
  return undefined;
}

export async function untilOver(it: SimClient): Promise<void> {
  while (!it.world.isOver) await it.sleep(POLL_MS);
}

/** Polls until nothing is left to do. @throws Violation with the last problem, if it remains. */
export async function settle(
  it: SimClient,
  problemOf: () => string | undefined | Promise<string | undefined>,
  withinMs: number = SETTLE_MS,
): Promise<void> {
  const { scheduler } = it.process;
  const endMs = scheduler.nowMs + withinMs;
  for (let problem = await problemOf(); problem !== undefined; problem = await problemOf()) {
    if (scheduler.nowMs >= endMs) throw new Violation(`${problem}, ${withinMs} ms after all nodes recovered`);
    await it.sleep(POLL_MS);
  }
}

/** Like settle(), for delayed jobs. A delay that began while the clocks were ahead is longer by their error. */
export async function settleDelayed(
  it: SimClient,
  problemOf: Parameters<typeof settle>[1],
  withinMs?: number,
): Promise<void> {
  const { scheduler } = it.process;
  const skip = it.process.env.timers.after(PATIENCE_MS, () => {
    scheduler.skippedMs += scheduler.aheadMs;
  });
  await settle(it, problemOf, withinMs);
  skip.cancel();
}

export async function listOf<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

/** Asks the leader of each partition of a topic to hand over to a follower. */
export async function moveLeaders({ sdk }: SimClient, view: View, topic: string): Promise<void> {
  for (const { partition, groupId } of view.catalog.topic(topic)!.partitions) {
    const follower = [...view.groups.get(groupId)!.replicas.values()].find(({ core }) => core?.role === 'follower');
    if (follower !== undefined) await sdk.admin.transferLeader(topic, partition, follower.node).catch(none);
  }
}

/** Whether the process is dead or paused, so that it cannot react to a signal. */
export function isStopped({ process }: SimClient): boolean {
  return process.isOver || process.isPaused;
}
