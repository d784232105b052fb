/** Metrics of single topics: limited in number, whatever clients create and delete. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { TopicUsage } from '../../src/api/index.ts';
import { createBroker, utf8 } from '../../src/index.ts';
import { PrometheusMetrics } from '../../src/server/prometheus.ts';
import { TopicMetrics } from '../../src/server/topic-metrics.ts';

function use(topicId: number, appendedRecords: number): TopicUsage {
  const rates = { recordsPerSecond: 0, bytesPerSecond: 0 };
  const rest = {
    ...rates,
    appendedBytes: 0,
    readRecords: 0,
    readBytes: 0,
    tail: appendedRecords,
    earliest: 0,
    storedBytes: 0,
    diskBytes: 0,
  };
  return { topicId, topic: `t${topicId}`, appendedRecords, ...rest };
}

async function rowsOf(metrics: PrometheusMetrics, name: string): Promise<Record<string, number>> {
  const rows = [...(await metrics.scrape()).matchAll(new RegExp(`^${name}\\{topic="([^"]+)"\\} (\\S+)$`, 'gm'))];
  return Object.fromEntries(rows.map(([, topic, value]) => [topic, Number(value)]));
}

test('the first topics have rows of their own, the others share one, and no counter falls', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  const topics = new TopicMetrics(metrics, 2);
  const appended = (): Promise<Record<string, number>> => rowsOf(metrics, 'logdrive_topic_append_records_total');
  topics.report([use(1, 10), use(2, 20), use(3, 30), use(4, 40)]);
  expect(await appended()).toEqual({ t1: 10, t2: 20, '(others)': 70 });
  expect(await rowsOf(metrics, 'logdrive_topic_tail')).toEqual({ t1: 10, t2: 20, '(others)': 70 });
  // 1 and 3 are deleted: the place of 1 goes to a new topic, and what 3 had counted stays counted.
  topics.report([use(2, 21), use(4, 45), use(5, 1)]);
  expect(await appended()).toEqual({ t2: 21, t5: 1, '(others)': 75 });
  expect(await rowsOf(metrics, 'logdrive_topic_tail')).toEqual({ t2: 21, t5: 1, '(others)': 45 });
});

test('a scrape changes nothing', async () => {
  const metrics = new PrometheusMetrics({ node: 'n1', version: '1' });
  new TopicMetrics(metrics, 1).report([use(1, 10), use(2, 20)]);
  const first = await rowsOf(metrics, 'logdrive_topic_append_records_total');
  expect(await rowsOf(metrics, 'logdrive_topic_append_records_total')).toEqual(first);
});

test('a node counts what is appended to a topic and read from it', async () => {
  await using broker = await createBroker({ storage: 'memory', listen: false });
  await broker.ready();
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'orders' });
  const topic = client.topic('orders', utf8);
  await topic.appendBatch(['a', 'b', 'c'].map((value) => ({ value })));
  const values: string[] = [];
  for await (const record of topic.subscribe({ from: 'earliest', to: 'tail' })) values.push(record.value ?? '');
  expect(values).toEqual(['a', 'b', 'c']);
  const text = await broker.metrics();
  for (const [name, value] of [
    ['append_records_total', 3],
    ['read_records_total', 3],
    ['tail', 3],
    ['log_start', 0],
  ]) {
    expect(text).toContain(`logdrive_topic_${name}{topic="orders"} ${value}\n`);
  }
  expect(text).toMatch(/logdrive_topic_stored_bytes\{topic="orders"\} [1-9]/);
});

test('the counters include the records that the cluster appends itself', { tags: 'slow' }, async () => {
  await using broker = await createBroker({ storage: 'memory', listen: false });
  await broker.ready();
  const client = broker.client();
  const { admin } = client;
  for (const name of ['orders', 'commits', 'outbox', 'runs']) await admin.ensureTopic({ name });
  const orders = client.topic('orders', utf8);
  await orders.appendLater({ value: 'delayed' }, { afterMs: 100 });
  void orders
    .subscribe({ group: 'g' })
    .run(({ append }) => append({ topic: 'commits', value: '' }), { exactlyOnce: true });
  const { id } = await admin.run('prepare', { outbox: 'shop', records: [{ topic: 'outbox', value: 'prepared' }] });
  await admin.run('decide', { outbox: 'shop', id, verdict: 'commit' });
  await admin.run('storeSchedule', { schedule: 'yearly', cron: '0 0 1 1 *', topic: 'runs', record: { value: 'run' } });
  await admin.run('runSchedule', { schedule: 'yearly' });
  await admin.ensureTopic({ name: 'jobs' });
  await admin.ensureQueue({ topic: 'jobs', name: 'jobs', maxDeliveries: 1 });
  await client.topic('jobs', utf8).append({ value: 'job' });
  (await client.queue('jobs', { codec: utf8 })).work((job) => job.reject('refused'));
  await sleep(3_000);
  const text = await broker.metrics();
  for (const topic of ['orders', 'commits', 'outbox', 'runs', 'jobs.dead']) {
    expect(text).toContain(`logdrive_topic_append_records_total{topic="${topic}"} 1\n`);
  }
  expect(text).toContain('logdrive_append_records_total{face="cluster"} 4\n');
});
