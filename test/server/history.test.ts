/** The points of the charts, from real metrics. */
import { expect, test, vi } from 'vitest';
import { History } from '../../src/server/history.ts';
import { PrometheusMetrics } from '../../src/server/prometheus.ts';

const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
let nowMs = 0;
const every = vi.fn((_periodMs: number, _call: () => void) => ({ cancel: () => undefined }));
const env = { timers: { every }, clock: { monotonicMs: () => nowMs }, logger: { warn: vi.fn() } };
const history = new History(env, metrics, () => undefined);

async function add(afterMs = 10_000): Promise<void> {
  nowMs += afterMs;
  await history.add();
}

test('points are rates, values and percentiles of the last ten seconds', async () => {
  await add();
  expect(history.series(360).appendedBytesPerSecond).toEqual([null]);
  metrics.add('logdrive_append_bytes_total', 30_000, { face: 'ws' });
  metrics.add('logdrive_append_bytes_total', 10_000, { face: 'http' });
  metrics.set('logdrive_disk_free_bytes', 5e9);
  for (let at = 0; at < 1_000; at++)
    metrics.observe('logdrive_append_seconds', at < 980 ? 0.0007 : 0.02, { face: 'ws' });
  metrics.observe('logdrive_raft_peer_rtt_seconds', 0.002, { peer: 'n2' });
  await add();
  await add();
  const { appendedBytesPerSecond, appendP99Ms, diskFreeBytes } = history.series(360);
  expect(appendedBytesPerSecond).toEqual([null, 4_000, 0]);
  expect(diskFreeBytes).toEqual([null, 5e9, 5e9]);
  // Half of the slow ones, between 10 and 25 ms.
  expect(appendP99Ms).toEqual([null, 17.5, null]);
  expect(history.series(1).appendedBytesPerSecond).toEqual([0]);
  expect(history.series(0)).toEqual({});
  expect(history.facts().roundTripMs).toEqual({});
});

test('a late point is for more seconds', async () => {
  metrics.add('logdrive_append_bytes_total', 30_000, { face: 'ws' });
  await add(15_000);
  expect(history.series(1).appendedBytesPerSecond).toEqual([2_000]);
});

test('the oldest points make room for new ones', async () => {
  for (let at = 0; at < 400; at++) {
    metrics.set('logdrive_connections', at, { face: 'ws' });
    await add();
  }
  expect(history.series(360).connections).toEqual(Array.from({ length: 360 }, (_, at) => 40 + at));
});

test('the outcomes of appends cover the last minute', async () => {
  metrics.observe('logdrive_append_seconds', 0.001, { face: 'ws' });
  for (const face of ['ws', 'http']) metrics.add('logdrive_append_errors_total', 2, { face, code: 'STORAGE_FULL' });
  for (let at = 0; at < 6; at++) await add();
  expect(history.facts().appends).toEqual({ total: 5, failed: [{ code: 'STORAGE_FULL', count: 4 }] });
  await add();
  expect(history.facts().appends).toEqual({ total: 0, failed: [] });
});

test('a reading that fails in the timer is logged, and does not end the process', async () => {
  const error = new Error('too many open files');
  new History(env, { read: () => Promise.reject(error) }, () => undefined);
  every.mock.lastCall![1]();
  await new Promise(setImmediate);
  expect(env.logger.warn).toHaveBeenCalledWith({ err: error }, 'a point of the charts is missing');
});
