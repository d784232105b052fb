/** Read levels, and the tokens of level atLeast: checks of what applications pass. */
import {
  LogError,
  parseReadLevel,
  parseReadToken,
  type ReadLevel,
  type ReadToken,
  type TopicInfo,
} from '../../protocol/index.ts';

export type { ReadLevel };

export interface WantedLevel {
  readonly level: ReadLevel;
  readonly token: ReadToken | undefined;
}

/**
 * A token without a level means atLeast.
 * @throws LogError UNSUPPORTED for an unknown level, INVALID for a malformed token or one with another level.
 */
export function wantedLevel(level: ReadLevel | undefined, token: string | undefined, standard: ReadLevel): WantedLevel {
  const wanted = {
    level: level === undefined ? (token === undefined ? standard : 'atLeast') : parseReadLevel(level),
    token: token === undefined ? undefined : parseReadToken(token),
  };
  if ((wanted.level === 'atLeast') === (wanted.token !== undefined)) return wanted;
  throw new LogError('INVALID', `Level atLeast goes with a token, and a token with no other level, such as ${level}.`);
}

/**
 * Like wantedLevel(), for a subscription to several partitions: each token applies to its own partition, and partitions
 * without one are read at 'any'.
 */
export function wantedLevels(
  level: ReadLevel | undefined,
  tokens: readonly string[] | undefined,
): (partition: number) => WantedLevel {
  if (tokens !== undefined && !Array.isArray(tokens)) throw new LogError('INVALID', 'tokens is a list of read tokens.');
  const byPartition = new Map<number, string>();
  for (const text of tokens ?? []) {
    const { partition, offset } = parseReadToken(text);
    const other = byPartition.get(partition);
    // The highest offset includes the others.
    if (other === undefined || parseReadToken(other).offset < offset) byPartition.set(partition, text);
  }
  const isAtLeast = wantedLevel(level, tokens?.[0], 'any').level === 'atLeast';
  return (partition) => {
    const token = byPartition.get(partition);
    return wantedLevel(isAtLeast ? undefined : level, token, 'any');
  };
}

/** @throws LogError STALE_TOKEN for a token of another topic, or of a partition that this one does not have. */
export function checkTokens(tokens: readonly string[] = [], topic: TopicInfo): void {
  for (const text of tokens) {
    const { topicId, partition } = parseReadToken(text);
    if (topicId === topic.id && partition < topic.partitions.length) continue;
    const what = topicId === topic.id ? `partition ${partition}, which it lacks` : `topic ${topicId}`;
    throw new LogError('STALE_TOKEN', `Topic "${topic.name}" (${topic.id}) was given the token ${text} of ${what}.`, {
      details: { topic: topic.name, partition },
    });
  }
}
