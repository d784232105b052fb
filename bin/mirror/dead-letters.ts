/** Tells whether the target has the dead letters that may have replaced the trimmed records of a topic. */
import type { Client } from '../../src/client/index.ts';
import { HIDDEN_TOPIC, LogError } from '../../src/protocol/index.ts';
import { ignoring } from '../backup/refusal.ts';
import { Lookups } from '../state/lookups.ts';
import type { LetterTails } from './state.ts';
import { isCopy, tailsOf } from './topics.ts';

/** Reads the tails of the dead-letter topics of a topic's queues. @returns undefined if one of them is not known. */
export async function letterTailsOf(source: Client, topic: string): Promise<readonly LetterTails[] | undefined> {
  const lookups = new Lookups(source);
  const found: LetterTails[] = [];
  try {
    // A cluster with nodes of 0.1.0 has no queues.
    const listed = await lookups.run('listQueues', { topic }).catch(ignoring('UNSUPPORTED'));
    for (const name of new Set(listed?.queues.map(({ deadLetters }) => deadLetters))) {
      if (name === false || name === HIDDEN_TOPIC) continue;
      const letters = await lookups.run('describeTopic', { topic: name }).catch(ignoring('TOPIC_NOT_FOUND'));
      if (letters === undefined) continue;
      // A read from a partition without a leader would hold up the copy until it times out.
      if (letters.partitions.some(({ state }) => state === 'unknown')) return undefined;
      found.push({ name, id: letters.id, tails: (await tailsOf(source, [letters])).get(name)! });
    }
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
  return found;
}

/** Whether the copies of the dead-letter topics are known to have reached these tails. */
export async function hasLetters(target: Client, letters: readonly LetterTails[] | undefined): Promise<boolean> {
  for (const { name, id, tails } of letters ?? []) {
    const copy = await target.admin.describeTopic(name).catch(ignoring('TOPIC_NOT_FOUND'));
    if (copy === undefined || !isCopy(copy) || copy.mirror.topicId !== id) return false;
    if (copy.partitions.some(({ state }) => state === 'unknown')) return false;
    const copied = (await tailsOf(target, [copy])).get(name)!;
    if (tails.some((tail, at) => (copied[at] ?? 0) < tail)) return false;
  }
  return letters !== undefined;
}
