/** Tells whether the target has the dead letters that stand for trimmed records or unlisted dead jobs. */
import type { Client, TopicInfo } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { ignoring } from '../backup/refusal.ts';
import { Lookups } from '../state/lookups.ts';
import type { LetterTails } from './state.ts';
import { isCopy, tailsOf } from './topics.ts';

/** Reads the tails of the dead-letter topics of a topic's queues. It leaves out those that cannot be read. */
export async function letterTailsOf(source: Client, topic: string): Promise<readonly LetterTails[]> {
  const lookups = new Lookups(source);
  const listed = await lookups.run('listQueues', { topic }).catch(unknown);
  const found: LetterTails[] = [];
  for (const name of new Set(listed?.queues.map(({ deadLetters }) => deadLetters))) {
    if (name === false) continue;
    const letters = await lookups.run('describeTopic', { topic: name }).catch(unknown);
    // A read from a partition without a leader would hold up the copy until it times out.
    if (letters === undefined || letters.partitions.some(({ state }) => state === 'unknown')) continue;
    const tails = await tailsOf(source, [letters]).catch(unknown);
    if (tails !== undefined) found.push({ name, id: letters.id, tails: tails.get(name)! });
  }
  return found;
}

/** Whether the copies of all `needed` topics are known to have reached the tails that were noted for them. */
export async function hasLetters(
  target: Client,
  needed: Iterable<string>,
  noted: readonly LetterTails[],
): Promise<boolean> {
  for (const name of needed) {
    const original = noted.find((letters) => letters.name === name);
    const copy = await target.admin.describeTopic(name).catch(ignoring('TOPIC_NOT_FOUND'));
    if (copy === undefined || !isCopy(copy) || copy.mirror.topicId !== original?.id) return false;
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
 * Compares a topic of the source with a copy that is not running, for example because a switch has promoted it.
 * @returns undefined if either cannot be read.
 */
export async function progressOf(
  { source, target }: { readonly source: Client; readonly target: Client },
  original: TopicInfo,
  copy: TopicInfo,
): Promise<LetterProgress | undefined> {
  const fork = isCopy(copy) ? undefined : copy.timelines?.at(-1)?.firstOffsets;
  const tails = (await tailsOf(source, [original]).catch(unknown))?.get(original.name);
  const ends = fork ?? (await tailsOf(target, [copy]).catch(unknown))?.get(copy.name);
  return tails && ends && { tails, ends };
}

function unknown(error: unknown): undefined {
  if (!LogError.is(error)) throw error;
  return undefined;
}
