/**
 * A job that the saved state calls open may die and lose its record to retention before that is saved. So the dead
 * letters of such queues are saved up to their tails afterward, and the restore finds the job among them. A dead-letter
 * topic that was created during a backup of all topics is added to it.
 */
import type { TopicInfo } from '../../src/client/index.ts';
import { HIDDEN_TOPIC, historyOf } from '../../src/protocol/index.ts';
import { concurrently } from '../state/concurrently.ts';
import { lettersItem, letterTopicsIn, type StateItem, summaryOfItems } from '../state/index.ts';
import type { Files } from './files.ts';
import type { SavedPartition } from './format.ts';
import type { Saving } from './plan.ts';
import { ignoring } from './refusal.ts';
import { readSummarizedItems } from './summary.ts';
import { partialOf } from './writer.ts';

/**
 * Finds the topics that may have such letters. If a queue has got another dead-letter topic since its export, that one
 * is noted in the backup, so that the restore searches it too.
 * @param trimmed The saved ranges of the topics that may have lost records.
 * @returns the topics to save again or to add. They are all in `catalog`.
 */
export async function prepareNewDeadLetters(
  { files, path, lookups, writer }: Saving & { readonly files: Files; readonly path: string },
  trimmed: ReadonlyMap<string, readonly SavedPartition[]>,
  catalog: ReadonlyMap<string, TopicInfo>,
): Promise<readonly string[]> {
  const { plan, check, bytes } = writer;
  const planned = new Set(plan.topics.map(({ name }) => name));
  const isNew = (name: string): boolean => plan.hasAllTopics === true && catalog.has(name) && !planned.has(name);
  if (trimmed.size === 0 && ![...catalog.keys()].some(isNew)) return [];
  // The queues come from the file, because the source may have deleted them since.
  const saved = await readSummarizedItems(partialOf(path), { plan, check, bytes, end: { topics: [] } }, files);
  const needed = new Set<string>();
  const added: StateItem[] = [];
  await concurrently(saved, async ([topic, items]) => {
    const overtaken = await overtakenQueues(lookups, topic, items, trimmed.get(topic) ?? []);
    for (const [queue, known] of letterTopicsIn(items)) {
      const present = overtaken.get(queue);
      const wanted = present === undefined ? [...known.keys()].filter(isNew) : [...known.keys(), ...present];
      for (const deadLetters of new Set(wanted)) {
        const info = catalog.get(deadLetters);
        if (info !== undefined && (planned.has(deadLetters) || isNew(deadLetters))) needed.add(deadLetters);
        if (known.get(deadLetters) !== undefined || (info === undefined && deadLetters !== HIDDEN_TOPIC)) continue;
        added.push(lettersItem(topic, { queue, deadLetters, letters: info && historyOf(info, plan.clusterId) }));
      }
    }
  });
  if (added.length > 0) await writer.write({ kind: 'state', state: { items: added } });
  return [...needed];
}

/** The queues whose open jobs lack their records, each with the dead-letter topic that it has now, if any. */
async function overtakenQueues(
  lookups: Saving['lookups'],
  topic: string,
  items: readonly StateItem[],
  saved: readonly SavedPartition[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const queues = summaryOfItems(items, saved.length).queues.filter(({ firstOffsets }) =>
    saved.some(({ earliest }, partition) => earliest > firstOffsets[partition]!),
  );
  if (queues.length === 0) return new Map();
  const listed = await lookups.run('listQueues', { topic }).catch(ignoring('TOPIC_NOT_FOUND', 'UNSUPPORTED'));
  const present = new Map(listed?.queues.map(({ name, deadLetters }) => [name, deadLetters ? [deadLetters] : []]));
  return new Map(queues.map(({ name }) => [name, present.get(name) ?? []]));
}
