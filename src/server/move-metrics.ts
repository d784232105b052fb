/** The metrics of moving replicas. The catalog's leader reports them for all members, because it has the plan. */
import type { BalanceStatus } from '../protocol/index.ts';
import type { PrometheusMetrics } from './prometheus.ts';

/** @param status Undefined: another node reports. A value that is unknown has no row. */
export function reportMoves(metrics: Pick<PrometheusMetrics, 'setRows'>, status: BalanceStatus | undefined): void {
  const { nodes = [], moves = [], waitsFor } = status ?? {};
  const rowsOf = (
    pick: (node: BalanceStatus['nodes'][number]) => number | undefined,
  ): Parameters<PrometheusMetrics['setRows']>[1] =>
    nodes.flatMap((node) => {
      const value = pick(node);
      return value === undefined ? [] : [{ labels: { member: node.node }, value }];
    });
  const stalledSeconds = ({ node }: { readonly node: string }): number =>
    Math.max(0, ...moves.map(({ from, to = from, stalledMs = 0 }) => (to === node ? stalledMs / 1_000 : 0)));
  metrics.setRows(
    'logdrive_replicas',
    rowsOf(({ replicas }) => replicas),
  );
  metrics.setRows(
    'logdrive_moves_left',
    rowsOf(({ movesLeft }) => movesLeft),
  );
  metrics.setRows(
    'logdrive_move_bytes_left',
    rowsOf(({ bytesLeft }) => bytesLeft),
  );
  metrics.setRows('logdrive_move_stalled_seconds', rowsOf(stalledSeconds));
  metrics.setRows('logdrive_moves_waiting', [{ labels: {}, value: waitsFor === undefined ? 0 : 1 }]);
}
