/**
 * Stops all machines in the middle of a membership change except for the fewest that make up majorities of the old and
 * of the new voters. These must finish the change and continue alone.
 */
import type { Prng } from '../../raft/support/prng.ts';
import type { GroupView } from '../invariants/view.ts';
import type { SimCluster } from '../world/cluster.ts';

/** Maximum number of events between the begin of a change and the stop. */
const EVENTS_MAX = 60;
/** Maximum number of steps to wait for a change. */
const TRIES_MAX = 40;

export interface InterruptParts {
  readonly cluster: SimCluster;
  readonly random: Prng;
  isDamaged(node: string): boolean;
  readonly catalog: GroupView;
  /** The groups whose changes may be interrupted. */
  readonly groups: readonly GroupView[];
  /** Begins a change if necessary; it may be refused. Returns false if no change is to be expected. */
  begin(): boolean;
  /** Runs one step, or until the event after which the condition holds. */
  runUntil(condition: () => boolean): boolean;
}

/** Returns undefined if no change begins. */
export function interruptChange(
  parts: InterruptParts,
): { readonly group: GroupView; readonly left: readonly string[] } | undefined {
  const { cluster, random, catalog, groups, begin, runUntil } = parts;
  let hasBegun = false;
  for (let tries = 0; tries < TRIES_MAX && !hasBegun; tries += 1) {
    if (!begin()) return undefined;
    hasBegun = runUntil(() => groups.some(isInTheMiddle));
  }
  const group = groups.find(isInTheMiddle);
  if (group === undefined) return undefined;
  runUntil(someEventsLater(random));
  if (!isInTheMiddle(group)) return undefined;
  const ids = [...cluster.nodes.keys()];
  // The other machines may hold the only good copies of damaged data.
  const sound = ids.filter((id) => !parts.isDamaged(id));
  const left = fewestFor(group === catalog ? [catalog] : [catalog, group], sound, random);
  if (left === undefined) return undefined;
  for (const id of ids) if (!left.includes(id)) cluster.keepDown(id);
  return { group, left };
}

/** Whether one of these nodes leads and knows of no unfinished change. */
export function isFinished({ replicas }: GroupView, ids: readonly string[]): boolean {
  return [...replicas.values()].some(
    ({ node, core, membership }) =>
      ids.includes(node) && core?.role === 'leader' && membership?.votersOutgoing.length === 0,
  );
}

/** Whether a replica uses both majorities of a change. */
function isInTheMiddle({ replicas }: GroupView): boolean {
  return [...replicas.values()].some(({ membership }) => (membership?.votersOutgoing.length ?? 0) > 0);
}

/** The voters of every membership that a replica uses: each of them may belong to the log that wins. */
function majoritiesOf({ replicas }: GroupView): readonly (readonly string[])[] {
  return [...replicas.values()].flatMap(({ membership }) => [
    membership?.voters ?? [],
    membership?.votersOutgoing ?? [],
  ]);
}

export function hasMajorities(groups: readonly GroupView[], ids: readonly string[]): boolean {
  return groups
    .flatMap(majoritiesOf)
    .every((list) => list.length === 0 || list.filter((id) => ids.includes(id)).length * 2 > list.length);
}

/** Undefined if even all of them are too few. */
function fewestFor(groups: readonly GroupView[], ids: readonly string[], random: Prng): readonly string[] | undefined {
  if (!hasMajorities(groups, ids)) return undefined;
  const order = ids.map((id) => ({ id, draw: random.next() })).sort((a, b) => a.draw - b.draw);
  let left = ids;
  for (const { id } of order) {
    const without = left.filter((other) => other !== id);
    if (hasMajorities(groups, without)) left = without;
  }
  return left;
}

/** A condition that holds after a random number of events. */
function someEventsLater(random: Prng): () => boolean {
  let left = random.below(EVENTS_MAX);
  return () => {
    left -= 1;
    return left < 0;
  };
}
