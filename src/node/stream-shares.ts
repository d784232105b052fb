/**
 * Divides the memory for streams among the topics of a node. All topics share the limit, as base/shares.ts describes.
 * Steps topics and internal topics also share a reserve each, so that the streams of applications cannot stop jobs,
 * delayed records or schedules. The limit and the reserves together allow less than twice the limit.
 */
import { usedFraction } from '../base/shares.ts';
import type { Catalog } from '../machines/index.ts';
import { jobsTopicOf } from '../protocol/index.ts';

/** The reserve of steps topics, as a fraction of the limit. History can take two thirds of it. */
const STEPS_RESERVE = 3 / 8;
const INTERNAL_RESERVE = 1 / 8;

/**
 * Returns the fraction of its memory that each topic has used. From 1 on, the topic gets no new streams.
 * @param tables The size of the stream tables on this node, by topic name.
 */
export function streamFractions(
  tables: ReadonlyMap<string, number>,
  bytesMax: number,
  catalog: Pick<Catalog, 'topic'>,
): ReadonlyMap<string, number> {
  const isInternal = (name: string): boolean => name.startsWith('.');
  const hasSteps = (name: string): boolean => catalog.topic(jobsTopicOf(name) ?? '')?.queues !== undefined;
  const fractions = new Map<string, number>();
  const share = (isMember: (name: string) => boolean, limit: number): void => {
    const members = [...tables].filter(([name]) => isMember(name));
    // A table can exceed the limit between two checks, on a follower, or after the limit was lowered. That excess must
    // not use up the room of the others.
    const total = members.reduce((sum, [, bytes]) => sum + Math.min(bytes, limit), 0);
    for (const [name, bytes] of members) {
      const fraction = usedFraction(bytes, total + Math.max(0, bytes - limit), limit);
      fractions.set(name, Math.min(fraction, fractions.get(name) ?? fraction));
    }
  };
  share(() => true, bytesMax);
  share(hasSteps, bytesMax * STEPS_RESERVE);
  share(isInternal, bytesMax * INTERNAL_RESERVE);
  return fractions;
}
