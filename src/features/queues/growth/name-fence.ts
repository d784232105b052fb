/**
 * Adds partitions only while no name is taken and no named job is dead, because most names then belong to another
 * partition. A redriven job could not take its name back there.
 *
 * Each partition commits a fence for the topic's `growthEpoch`, and then counts its names. Its leaders accept no name
 * until their catalog has a higher epoch. The new count raises the epoch, and is refused if that has changed.
 *
 * Crash argument: the fence is in the partition's log, so a later leader respects it however old its catalog is. If the
 * node that adds partitions dies, a leader whose fence has lasted too long raises the epoch itself.
 */
import { askAll } from '../../../broker/leaders/leader-requests.ts';
import { type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import { LogError } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';

/** How long work waits for added partitions, before its leader cancels their addition. */
const FENCE_MS = 5_000;

/** Lifts a fence that has held up a leader's work for too long. */
export class FenceTimer {
  readonly #context: QueueContext;
  /** When the current fence first held up work, in monotonic time. */
  #fenced: { readonly epoch: number; readonly sinceMs: number } | undefined;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** Reports that the fence for this epoch holds up work. */
  async noteWait({ name }: CatalogTopic, epoch: number): Promise<void> {
    const { env, topics } = this.#context;
    const nowMs = env.clock.monotonicMs();
    const isOverdue = this.#fenced?.epoch === epoch && nowMs - this.#fenced.sinceMs >= FENCE_MS;
    if (isOverdue || this.#fenced?.epoch !== epoch) this.#fenced = { epoch, sinceMs: nowMs };
    if (isOverdue) await topics.change({ kind: 'cancel-growth', name, epoch });
  }
}

/** @throws LogError INVALID while names are taken, or named jobs are dead. */
export async function fenceNames(context: QueueContext, topic: CatalogTopic, count: number): Promise<void> {
  // A copy has the partitions of its source.
  if (topic.hasJobOptions !== true || count === topic.partitions.length || mirrorOf(topic) !== undefined) return;
  // The usual refusal holds up no job.
  await expectNoNames(context, topic, undefined);
  const epoch = topic.growthEpoch ?? 0;
  try {
    await expectNoNames(context, topic, epoch);
  } catch (error) {
    await context.topics.change({ kind: 'cancel-growth', name: topic.name, epoch });
    throw error;
  }
}

async function expectNoNames(
  { env, ask }: QueueContext,
  { name, partitions }: CatalogTopic,
  fencedEpoch: number | undefined,
): Promise<void> {
  const { answers } = await askAll(partitions, env, false, ({ groupId }, byMs) =>
    ask(groupId, 'count-names', { groupId, countsNames: true, fencedEpoch }, byMs),
  );
  const taken = answers.reduce((sum, { head }) => sum + head.taken, 0);
  if (taken === 0) {
    if (!answers.some(({ head }) => head.hasDeadNames === true)) return;
    const what = `Topic "${name}" has dead jobs with names: with more partitions a redriven job would lose its name.`;
    const advice = 'Redrive or drop those jobs, and wait until they have ended.';
    throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: name } });
  }
  const what = `Topic "${name}" has taken job names (${taken}): with more partitions a name could be taken twice.`;
  const advice = 'Wait until those jobs have ended and their keepNameMs has passed, or create another topic.';
  throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: name } });
}
