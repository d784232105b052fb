import { expect, test } from 'vitest';
import { reportMoves } from '../../src/server/move-metrics.ts';
import { PrometheusMetrics } from '../../src/server/prometheus.ts';

test('moves are reported by member, unknown values are left out, and a former leader reports none', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '0' });
  const rows = async (): Promise<string[]> =>
    (await metrics.scrape()).split('\n').filter((row) => /^logdrive_(move|replicas)/.test(row));
  reportMoves(metrics, {
    isRunning: true,
    isDone: false,
    waitsFor: 'Node "n3" is joining.',
    moves: [{ topic: 't', partition: 0, from: 'n1', to: 'n2', stalledMs: 90_000 }],
    nodes: [
      { node: 'n1', replicas: 4, leaders: 1 },
      { node: 'n2', replicas: 1, leaders: 0, movesLeft: 2, bytesLeft: 500 },
    ],
  });
  expect(await rows()).toEqual([
    'logdrive_replicas{member="n1"} 4',
    'logdrive_replicas{member="n2"} 1',
    'logdrive_moves_left{member="n2"} 2',
    'logdrive_move_bytes_left{member="n2"} 500',
    'logdrive_move_stalled_seconds{member="n1"} 0',
    'logdrive_move_stalled_seconds{member="n2"} 90',
    'logdrive_moves_waiting 1',
  ]);
  reportMoves(metrics, undefined);
  expect(await rows()).toEqual(['logdrive_moves_waiting 0']);
});
