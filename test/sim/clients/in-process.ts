/** Starts the in-process clients of a run. The seed switches each kind on or off. */
import { Prng } from '../../raft/support/prng.ts';
import type { ClientWorld } from './client-world.ts';
import { DirectChanges } from './direct-changes.ts';
import { trimDirectly } from './direct-trims.ts';
import { callBrokers } from './in-process-calls.ts';
import type { GroupTopic, InProcess } from './in-process-client.ts';
import { postInBursts } from './merged-posts.ts';
import { repeatJob } from './repeated-jobs.ts';
import { shareProducer } from './shared-producers.ts';

export const IN_PROCESS = ['in-process', 'shared-producers', 'direct-trims', 'direct-changes'] as const;
/** Chosen by a random stream of their own. */
export const LATER_IN_PROCESS = ['repeated-jobs', 'merged-posts'] as const;
export type InProcessKind = (typeof IN_PROCESS | typeof LATER_IN_PROCESS)[number];
const ALL_IN_PROCESS: readonly InProcessKind[] = [...IN_PROCESS, ...LATER_IN_PROCESS];

export interface InProcessOptions {
  readonly inProcess: readonly InProcessKind[];
  readonly world: ClientWorld;
  readonly topics: readonly GroupTopic[];
  readonly seed: number;
  readonly paceMs: number;
  readonly hasLeases: boolean;
  /** See DirectChanges. */
  mayVoteOut(group: number): boolean;
  /** Whether records of this group may be lost to a trim. */
  mayTrim(groupId: number): boolean;
}

export function startInProcessClients({
  inProcess,
  world,
  topics,
  seed,
  paceMs,
  ...rest
}: InProcessOptions): DirectChanges | undefined {
  // Each kind has a random stream of its own, so leaving one out does not change the others.
  const contextOf = (kind: InProcessKind): InProcess => ({
    world,
    topics,
    random: new Prng(seed * 8 + ALL_IN_PROCESS.indexOf(kind)),
  });
  if (inProcess.includes('in-process')) callBrokers(contextOf('in-process'), paceMs, rest.hasLeases);
  if (inProcess.includes('direct-trims')) trimDirectly(contextOf('direct-trims'), 4 * paceMs, rest.mayTrim);
  if (inProcess.includes('shared-producers')) {
    const context = contextOf('shared-producers');
    for (const topic of topics) shareProducer(context, topic, 2 * paceMs);
  }
  if (inProcess.includes('repeated-jobs')) {
    const context = contextOf('repeated-jobs');
    for (const topic of topics) repeatJob(context, topic, 2 * paceMs);
  }
  if (inProcess.includes('merged-posts')) postInBursts(contextOf('merged-posts'), 8 * paceMs);
  if (!inProcess.includes('direct-changes')) return undefined;
  const changes = new DirectChanges(contextOf('direct-changes'), rest.mayVoteOut);
  changes.start(8 * paceMs);
  return changes;
}
