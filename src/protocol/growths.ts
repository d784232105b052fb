/** How the growths of a topic reach its copy. The catalog applies this rule, and a mirror predicts the result. */
import { LogError } from './errors.ts';
import { FIELD_CHECKS, integerOf, objectOf } from './fields.ts';
import { GROWTHS_MAX, type Growth } from './topics.ts';

/** The growths of a source, and the partition count that it had when they were read. */
export interface SourceGrowths {
  readonly partitions: number;
  readonly growths: readonly Growth[];
}

/**
 * The growths of a copy once it has learned those of its source. An outdated description takes nothing away that a
 * later one has brought, so requests may arrive late and in any order.
 *
 * After a failback, a copy may have growths that its source lacks. One with tails still describes the records that both
 * have. One without tails is dropped, because a copy takes no tails, and its readers would wait until the promotion.
 */
export function mergedGrowths(own: readonly Growth[], { partitions, growths }: SourceGrowths): readonly Growth[] {
  const kept = own.filter(({ from, tails }) => tails !== undefined || from >= partitions);
  const byCount = new Map([...growths, ...kept].map((growth) => [growth.from, growth]));
  for (const growth of growths) if (growth.tails !== undefined) byCount.set(growth.from, growth);
  return [...byCount.values()].sort((a, b) => a.from - b.from).slice(-GROWTHS_MAX);
}

/** @throws LogError INVALID unless a topic with this number of partitions can have had these growths. */
export function checkedGrowths(given: readonly object[], partitions: number): readonly Growth[] {
  if (given.length > GROWTHS_MAX) throw new LogError('INVALID', `A topic lists at most ${GROWTHS_MAX} growths.`);
  const growths = given.map(checkedGrowth);
  if (growths.every(({ from }, at) => from < (growths[at + 1]?.from ?? partitions))) return growths;
  throw new LogError('INVALID', `The counts in growths must ascend, and stay below the ${partitions} partitions.`);
}

function checkedGrowth(item: object): Growth {
  const given = objectOf(item, ['from', 'tails'], 'each of growths');
  const from = integerOf(given.from, 'growths.from', 1);
  if (given.tails == null) return { from };
  const tails = FIELD_CHECKS.numbers(given.tails, 'growths.tails');
  if (tails.length === from && tails.every((tail) => Number.isSafeInteger(tail) && tail >= 0)) return { from, tails };
  throw new LogError('INVALID', `growths.tails must have an offset for each of the ${from} earlier partitions.`);
}
