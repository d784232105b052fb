/** The state of a node in one word. A node is green only if it takes appends. */
import type { JSX } from 'preact';
import { formatShare } from '../base/format.ts';
import type { ClusterInfo, Overview } from '../client/browser.ts';

const SIGNS = { good: '●', fair: '▲', bad: '✖' } as const;
/** While one of these checks fails, the node refuses appends. */
const APPEND_CHECKS = ['disk', 'flushes', 'files'];

interface StatusProps {
  readonly node: ClusterInfo['nodes'][number];
  readonly overview: Overview | undefined;
  /** Whether `node` may be out of date. */
  readonly isStale: boolean;
  /** The word for a node that runs. */
  readonly label: string;
}

export function NodeStatus(props: StatusProps): JSX.Element {
  const [level, text] = statusOf(props);
  return (
    <span class={level}>
      <span aria-hidden="true">{SIGNS[level]} </span>
      {text}
    </span>
  );
}

function statusOf({ node, overview, isStale, label }: StatusProps): readonly [keyof typeof SIGNS, string] {
  if (isStale) return ['fair', 'unknown'];
  if (!node.isUp) return ['bad', 'down'];
  const { checks = [], missing } = overview?.nodes.find((one) => one.node === node.id) ?? {};
  const failed = checks.filter(({ isOk }) => !isOk).map(({ name }) => name);
  if (failed.some((name) => APPEND_CHECKS.includes(name))) return ['bad', `${label}, refuses appends`];
  const kinds = overview?.problems.filter((one) => one.node === node.id).map(({ kind }) => kind) ?? [];
  if (kinds.includes('appends-failing')) return ['fair', `${label}, appends fail`];
  if (kinds.includes('node-lagging') || failed.includes('backlog')) return ['fair', `${label}, lagging`];
  if (missing != null) return ['fair', `${label}, no report`];
  return failed.length > 0 ? ['fair', `${label}, degraded`] : ['good', label];
}

/** The share of the last minute's appends that failed, by error code. */
export function failedAppends(facts: Overview['nodes'][number] | undefined): string {
  if (facts?.appends == null) return '–';
  const { total, failed } = facts.appends;
  return failed.map(({ code, count }) => `${formatShare(count, total)} ${code}`).join(', ') || 'none';
}
