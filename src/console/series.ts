import type { Overview } from '../client/browser.ts';

type NodeFacts = Overview['nodes'][number];

/** Merges the series of all nodes. Their uptimes differ, so the series are aligned at the latest point. */
export function merged(
  nodes: readonly Pick<NodeFacts, 'series'>[],
  name: keyof NodeFacts['series'],
  join: (a: number, b: number) => number,
): readonly (number | null)[] {
  const series = nodes.map((node) => node.series[name] ?? []);
  const length = Math.max(0, ...series.map((values) => values.length));
  return Array.from({ length }, (_, at) => {
    const values = series.flatMap((one) => one[one.length - length + at] ?? []);
    return values.length === 0 ? null : values.reduce((a, b) => join(a, b));
  });
}
