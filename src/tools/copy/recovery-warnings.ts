/**
 * What a restore or a promotion says about the work after its recovery point (docs/guarantees.md#recovery-points).
 * The commands print these lines on stderr, and as `warnings` in their JSON output.
 */
import { HIDDEN_TOPIC } from '../../protocol/index.ts';

export const OFFSETS_REUSED: string =
  "New records reuse the offsets of lost records. Cursors notice that, but you must reset Kafka's consumers and " +
  'readers that store bare offsets.';

export interface Recovery {
  readonly topics: readonly string[];
  /** The recovery point in ms since the epoch; undefined if nothing is guaranteed. */
  readonly atMs: number | undefined;
  readonly hasQueues: boolean;
  /** The groups whose positions in these topics were copied. */
  readonly groups: readonly { readonly name: string; readonly targets?: readonly string[] }[];
}

export function recoveryWarnings({ topics, atMs, hasQueues, groups }: Recovery): readonly string[] {
  if (topics.length === 0) return [];
  const loss =
    atMs === undefined
      ? 'the recovery point is unknown, so any records and changes can be missing.'
      : `the recovery point is ${new Date(atMs).toISOString()}. Later records and changes can be missing.`;
  const jobs = hasQueues ? ' Jobs that were finished after the recovery point can run again.' : '';
  const outputs = groups.flatMap(({ name, targets }) => (targets === undefined ? [] : outputWarning(name, targets)));
  return [
    `${topics.join(', ')}: ${loss} Prepared records without a verdict are lost. ${OFFSETS_REUSED}${jobs}`,
    ...[...new Set(outputs)].sort(),
  ];
}

/** A copy cannot tell the commits of `exactlyOnce` from those of Kafka's transactions. */
function outputWarning(group: string, targets: readonly string[]): string {
  const names = targets.map((name) => (name === HIDDEN_TOPIC ? 'a hidden topic' : name)).join(', ');
  const what = `group ${group} commits output to ${names}, with exactlyOnce or Kafka's transactions.`;
  return `${what} A commit after the recovery point can be incomplete, and the group can repeat its output.`;
}
