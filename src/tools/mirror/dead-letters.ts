/** Tells whether the target has the dead letters that stand for trimmed records or unlisted dead jobs. */
import type { Client, TopicInfo } from '../../client/index.ts';
import { forkOf, historyOf, isSameTimeline, LogError } from '../../protocol/index.ts';
import { Lookups } from '../copy/lookups.ts';
import { ignoring } from '../copy/refusal.ts';
import type { NotedLetters } from './state.ts';
import { isCopy, tailsOf } from './topics.ts';

/** Reads the tails of the dead-letter topics of a topic's queues. It leaves out those that cannot be read. */
export async function letterTailsOf(
  source: Client,
  clusterId: string,
  topic: string,
): Promise<readonly NotedLetters[]> {
  const lookups = new Lookups(source);
  const listed = await lookups.run('listQueues', { topic }).catch(unknown);
  const found: NotedLetters[] = [];
  for (const name of new Set(listed?.queues.map(({ deadLetters }) => deadLetters))) {
    if (name === false) continue;
    const letters = await lookups.run('describeTopic', { topic: name }).catch(unknown);
    // A read from a partition without a leader would hold up the copy until it times out.
    if (letters === undefined || letters.partitions.some(({ state }) => state === 'unknown')) continue;
    const tails = await tailsOf(source, [letters]).catch(unknown);
    const timeline = historyOf(letters, clusterId).at(-1)!;
    if (tails !== undefined) found.push({ name, id: letters.id, tails: tails.get(name)!, timeline });
  }
  return found;
}

/** Whether the copies of all `needed` topics are known to have reached the tails that were noted for them. */
export async function hasLetters(
  target: Client,
  needed: Iterable<string>,
  noted: readonly NotedLetters[],
): Promise<boolean> {
  for (const name of needed) {
    const original = noted.find((letters) => letters.name === name);
    const copy = await new Lookups(target).run('describeTopic', { topic: name }).catch(ignoring('TOPIC_NOT_FOUND'));
    if (copy === undefined || !isCopy(copy) || copy.mirror.topicId !== original?.id) return false;
    // Until a failback has finished, the topic has its own history and may have its own records.
    if (copy.timelines !== undefined && !isSameTimeline(copy.timelines.at(-1)!, original.timeline)) return false;
    const copied = (await tailsOf(target, [copy])).get(name)!;
    if (original.tails.some((tail, at) => (copied[at] ?? 0) < tail)) return false;
  }
  return true;
}

/** How much of a dead-letter topic is copied. Both fields have an offset for each partition. */
export interface LetterProgress {
  readonly tails: readonly number[];
  readonly ends: readonly (number | undefined)[];
}

/**
 * Compares a topic of the source with a copy that is not running, because it was promoted or its failback has not
 * finished. Records above the fork of their histories are the copy's own, and do not count.
 * @returns undefined if either cannot be read.
 */
export async function progressOf(
  { source, target }: { readonly source: Client; readonly target: Client },
  clusterId: string,
  original: TopicInfo,
  copy: TopicInfo,
): Promise<LetterProgress | undefined> {
  const { name } = original;
  try {
    const tails = (await tailsOf(source, [original])).get(name)!;
    const copied = (await tailsOf(target, [copy])).get(name)!;
    // The history is read after the tails, so that it includes any promotion that let others append.
    const { id, timelines } = await new Lookups(target).run('describeTopic', { topic: name });
    if (id !== copy.id) return undefined;
    if (timelines === undefined) return { tails, ends: copied };
    const history = historyOf(original, clusterId);
    return { tails, ends: copied.map((end, at) => Math.min(end, forkOf(timelines, history, at) ?? 0)) };
  } catch (error) {
    return unknown(error);
  }
}

function unknown(error: unknown): undefined {
  if (!LogError.is(error)) throw error;
  return undefined;
}
