/**
 * Decides whether nodes can be stopped. A replica counts toward a majority only if two sides vouch for it in the same
 * term: its leader has it up to date, and its own node knows of no fault. Whatever is unknown does not count. One
 * of those replicas must also reach the others, because it may have to become their leader.
 */

import { REPLICA_ROWS_MAX } from '../../base/replica-limits.ts';
import { hasQuorum } from '../../partition/index.ts';
import type { PartitionAtRisk, StopCheck } from '../../protocol/index.ts';
import type { NodeStates, ReplicaState } from './calls.ts';
import type { NamedGroup } from './groups.ts';

/** The answer of each node, with its replicas by group. */
type Survey = ReadonlyMap<string, Omit<NodeStates, 'states'> & { readonly states: ReadonlyMap<number, ReplicaState> }>;

export function checkStop(
  groups: readonly NamedGroup[],
  answers: ReadonlyMap<string, NodeStates>,
  without: readonly string[],
): StopCheck {
  const survey: Survey = new Map(
    Array.from(answers, ([node, { states, ...others }]) => [
      node,
      { states: new Map(states.map((state) => [state.groupId, state])), ...others },
    ]),
  );
  const single = groups.filter(isSingleReplica).filter(({ replicas }) => without.includes(replicas[0]!));
  const atRisk = groups
    .filter((group) => !isSingleReplica(group))
    .flatMap((group) => riskOf(group, survey, without) ?? [])
    .sort((a, b) => Number(b.isLasting) - Number(a.isLasting));
  return {
    canStop: atRisk.length === 0,
    atRisk: atRisk.slice(0, REPLICA_ROWS_MAX),
    atRiskCount: atRisk.length,
    singleReplicaTopics: [...new Set(single.map(({ name }) => name.topic!))],
  };
}

/** The catalog is never exempt, and neither is a partition that is getting a second replica, which needs both. */
function isSingleReplica({ name, replicas, isMoving }: NamedGroup): boolean {
  return name.topic !== undefined && replicas.length === 1 && !isMoving;
}

/** Why a group will get no leader until an operator acts, if that is so. */
function lastingDamageOf({ groupId, replicas }: NamedGroup, survey: Survey): string | undefined {
  const remedy = 'See "Damaged files" in docs/troubleshooting.md.';
  if (replicas.some((node) => survey.get(node)?.lost?.includes(groupId))) {
    return `It is stopped, because an entry is damaged on every replica. ${remedy}`;
  }
  const broken = replicas.filter((node) => survey.get(node)?.broken?.includes(groupId));
  return 2 * broken.length >= replicas.length ? `It is stopped on ${broken.join(', ')}. ${remedy}` : undefined;
}

function riskOf(group: NamedGroup, survey: Survey, without: readonly string[]): PartitionAtRisk | undefined {
  const { groupId, name, replicas, isMoving } = group;
  const staying = replicas.filter((node) => !without.includes(node));
  if (2 * staying.length <= replicas.length) {
    const reason = `Only ${staying.length} of its ${replicas.length} replicas would remain.`;
    return { ...name, reason, isLasting: !isMoving };
  }
  const states = [...survey.values()].flatMap(({ states }) => states.get(groupId) ?? []);
  const { term, led } = states.filter(({ led }) => led !== undefined).sort((a, b) => b.term - a.term)[0] ?? {};
  if (led === undefined) {
    const damage = lastingDamageOf(group, survey);
    return { ...name, reason: damage ?? 'It has no leader that answers.', isLasting: damage !== undefined };
  }
  const faultOf = (node: string): string | undefined => {
    const state = survey.get(node)?.states.get(groupId);
    if (without.includes(node)) return 'would be stopped';
    if (!survey.has(node)) return 'does not answer';
    if (state === undefined) return 'has a replica that is stopped or not open yet';
    if (state.fault !== undefined) return state.fault;
    return state.term === term && led.upToDate.includes(node) ? undefined : 'is behind';
  };
  const voters = [...new Set([...led.voters, ...led.votersOutgoing])].sort();
  const sound = voters.filter((node) => faultOf(node) === undefined);
  const isMajority = (nodes: readonly string[]): boolean =>
    hasQuorum({ ...led, learners: [] }, (node) => nodes.includes(node));
  const reachedBy = (from: string): readonly string[] =>
    sound.filter((node) => node === from || survey.get(from)?.linked.includes(node));
  if (sound.some((node) => isMajority(reachedBy(node)))) return undefined;
  const faults = voters.filter((node) => !sound.includes(node)).map((node) => `${node} ${faultOf(node)}`);
  if (isMajority(sound)) faults.push(`links are down among ${sound.join(', ')}`);
  return { ...name, reason: `${faults.join(', and ')}.`, isLasting: false };
}
