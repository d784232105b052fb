/** What a scrape shows right after a start, and of what is gone. */
import { Histogram, Registry } from 'prom-client';
import { expect, onTestFinished, test, vi } from 'vitest';
import { METRICS } from '../../src/base/metrics.ts';
import { PrometheusMetrics } from '../../src/server/prometheus.ts';

async function linesOf(metrics: PrometheusMetrics, part: string): Promise<string[]> {
  return (await metrics.scrape()).split('\n').filter((line) => !line.startsWith('#') && line.includes(part));
}

test('a time or size that is not known yet is missing, since 0 would raise an alert', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  const names = ['logdrive_scrub_last_round_time_seconds', 'logdrive_disk_free_bytes', 'logdrive_disk_total_bytes'];
  for (const name of names) expect(await linesOf(metrics, name)).toEqual([]);
  metrics.set('logdrive_scrub_last_round_time_seconds', 7);
  expect(await linesOf(metrics, names[0]!)).toEqual([`${names[0]} 7`]);
  expect(await linesOf(metrics, 'logdrive_partitions_stopped')).toEqual(['logdrive_partitions_stopped 0']);
});

test.each([
  ['logdrive_wal_flush_entries', [{}]],
  ['logdrive_append_seconds', [{ face: 'ws' }, { face: 'a "quoted" one' }]],
] as const)('%s is scraped exactly like a histogram of prom-client', async (name, series) => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  const { help, labels: labelNames, buckets } = METRICS[name];
  const registry = new Registry();
  const reference = new Histogram({ name, help, labelNames, buckets: [...buckets!], registers: [registry] });
  expect(await metrics.scrape()).toContain(`${await registry.metrics()}\n`);
  for (const labels of series) {
    for (const value of [0, 0.001, 0.0011, 1, 1, 3, 10, 1_024, 5_000]) {
      metrics.observe(name, value, labels);
      reference.observe(labels, value);
    }
  }
  expect(await metrics.scrape()).toContain(`${await registry.metrics()}\n`);
});

test('a removed node has no series, and they restart if its metrics return', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  for (const peer of ['n2', 'n3']) {
    metrics.set('logdrive_raft_peer_up', 0, { peer });
    metrics.observe('logdrive_raft_peer_rtt_seconds', 0.001, { peer });
    metrics.add('logdrive_raft_lost_acks_total', 2, { peer });
  }
  expect(await linesOf(metrics, 'peer="n3"')).not.toEqual([]);
  metrics.add('logdrive_raft_lost_acks_total', 1, { peer: 'n3' });
  metrics.forget({ peer: 'n3' });
  expect(await linesOf(metrics, 'peer="n3"')).toEqual([]);
  expect(await linesOf(metrics, 'lost_acks')).toEqual(['logdrive_raft_lost_acks_total{peer="n2"} 2']);
});

test('without a free file descriptor, a scrape lacks only the resident memory', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  expect(await linesOf(metrics, 'logdrive_resident_memory_bytes')).toHaveLength(1);
  const fail = (): never => {
    throw Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
  };
  vi.spyOn(process.memoryUsage, 'rss').mockImplementation(fail);
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await linesOf(metrics, 'logdrive_resident_memory_bytes')).toEqual([]);
  expect(await linesOf(metrics, 'logdrive_heap_bytes')).toEqual([expect.stringMatching(/ [1-9]\d+$/)]);
});
