/**
 * Producers and consumers while the nodes of a cluster restart, one after the other and all together: every
 * acknowledged record is in the log once, at its offset, in the order of sending.
 */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { type Client, connect, LogError, type Topic, utf8 } from '../../src/client/index.ts';
import { type Counts, checkHistory, describeAnomalies, Recorder } from '../../src/tools/crash-lab/history/index.ts';
import { eventually } from '../support/eventually.ts';
import { LiveCluster } from './support/live-cluster.ts';

const PARTITION = 't/0';

interface ReadRecord {
  readonly offset: number;
  readonly value: string;
}

const closers: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

async function started(): Promise<{ cluster: LiveCluster; client: Client }> {
  const cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'disk' });
  closers.push(() => cluster.stop());
  const client = await connect(cluster.urls, { reconnect: { minDelayMs: 20, maxDelayMs: 500 } });
  closers.push(() => client.close());
  return { cluster, client };
}

/** Sends w:0, w:1, ... with at most `inFlightMax` unanswered until stopped, and records each outcome. */
class Writer {
  readonly history: Recorder;
  readonly #name: string;
  readonly #topic: Topic<string, string>;
  #sent = 0;
  #isStopping = false;
  readonly #done: Promise<void>;
  acked = 0;
  readonly failures: LogError[] = [];

  constructor(name: string, topic: Topic<string, string>, history: Recorder, inFlightMax: number) {
    this.#name = name;
    this.#topic = topic;
    this.history = history;
    this.#done = this.#run(inFlightMax);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#done;
  }

  async #run(inFlightMax: number): Promise<void> {
    const producer = this.#topic.producer();
    const next = async (): Promise<void> => {
      while (!this.#isStopping) {
        const order = this.#sent++;
        const value = `${this.#name}:${order}`;
        const call = { kind: 'append', client: this.#name, partition: PARTITION, values: [value], order } as const;
        const op = this.history.begin(call);
        try {
          const { offset } = await producer.send({ value });
          this.history.end(op, { kind: 'acked', offset: offset ?? null });
          this.acked++;
        } catch (error) {
          if (!LogError.is(error)) throw error;
          this.history.end(op, { kind: 'failed', outcome: error.outcome, code: error.code });
          this.failures.push(error);
        }
      }
    };
    await Promise.all(Array.from({ length: inFlightMax }, next));
    await producer.close();
  }
}

/** Reads until the client closes. */
function tailing(topic: Topic<string, string>, history: Recorder): { records: ReadRecord[]; failure: () => unknown } {
  const records: ReadRecord[] = [];
  let failure: unknown;
  const read = async (): Promise<void> => {
    const call = { kind: 'read', client: 'tail', partition: PARTITION, from: 'next', level: 'any' } as const;
    for await (const { offset, value } of topic.subscribe()) {
      const record = { offset, value };
      records.push(record);
      history.end(history.begin(call), { kind: 'records', from: offset, next: offset + 1, records: [record] });
    }
  };
  read().catch((error: unknown) => {
    failure = error;
  });
  return { records, failure: () => failure };
}

/** Adds the complete log to the history, and checks it. */
function expectKept(history: Recorder, node: string, records: readonly ReadRecord[]): Counts {
  history.note({ kind: 'replica', partition: PARTITION, node, earliest: 0, tail: records.length, records });
  const { anomalies, counts } = checkHistory(history.events);
  expect(describeAnomalies(anomalies)).toBe('');
  return counts;
}

async function moreAcks(writers: readonly Writer[], count: number, when: string): Promise<void> {
  const goals = writers.map((writer) => writer.acked + count);
  await eventually(() => writers.every(({ acked }, at) => acked >= goals[at]!), {
    what: `${count} more acks ${when}`,
  });
}

/** Waits until a leader is named. A node knows none just after its restart, or while the leadership is transferred. */
function leaderOf(client: Client, topic: string): Promise<string> {
  return eventually(async () => (await client.admin.describeTopic(topic)).partitions[0]?.leader, { what: 'a leader' });
}

test('rolling restart: appends continue, and no record is lost, duplicated or moved', async () => {
  const { cluster, client } = await started();
  await client.admin.ensureTopic({ name: 't' });
  const topic = client.topic('t', utf8);
  const history = new Recorder();
  const tail = tailing(topic, history);
  // One waits for each ack, one keeps many in flight, because they fail differently.
  const writers = [new Writer('a', topic, history, 1), new Writer('b', topic, history, 32)];
  // Every node is stopped, so the leader is, at least once.
  for (const id of cluster.ids) {
    await moreAcks(writers, 20, 'while all nodes are up');
    expect(cluster.ids).toContain(await leaderOf(client, 't'));
    await cluster.stopNode(id);
    await moreAcks(writers, 20, `while ${id} is stopped`);
    await cluster.startNode(id);
    await cluster.ready();
  }
  await moreAcks(writers, 20, 'at the end');
  await Promise.all(writers.map((writer) => writer.stop()));
  expect(writers.map(({ failures }) => failures)).toEqual([[], []]);
  const { offset: count } = await topic.tail();
  await eventually(() => tail.records.length >= count || tail.failure() !== undefined, { what: 'the consumer' });
  expect(tail.failure()).toBeUndefined();
  expect(expectKept(history, 'tail', tail.records).acked).toBe(count);
  // All replicas have the same log.
  for (const id of cluster.ids) {
    const alone = await connect(cluster.node(id).url!, { discover: false });
    closers.push(() => alone.close());
    const records: ReadRecord[] = [];
    const subscription = alone.topic('t', utf8).subscribe({ to: { offset: count } });
    for await (const { offset, value } of subscription) records.push({ offset, value });
    expectKept(history, id, records);
  }
});

test('restart of all nodes: acknowledged records are there, and the same producer and consumer continue', async () => {
  const { cluster, client } = await started();
  await client.admin.ensureTopic({ name: 't' });
  const topic = client.topic('t', utf8);
  const tail = tailing(topic, new Recorder());
  const producer = topic.producer();
  for (let at = 0; at < 10; at++) expect((await producer.send({ value: `${at}` })).offset).toBe(at);
  for (const id of cluster.ids) await cluster.stopNode(id);
  // No node is available; the append waits, and the cluster returns before its time limit.
  const waiting = producer.send({ value: '10' });
  await Promise.all(cluster.ids.map((id) => cluster.startNode(id)));
  await cluster.ready();
  expect((await waiting).offset).toBe(10);
  expect((await producer.send({ value: '11' })).offset).toBe(11);
  await eventually(() => tail.records.length >= 12 || tail.failure() !== undefined, { what: 'the consumer' });
  expect(tail.failure()).toBeUndefined();
  expect(tail.records).toEqual(Array.from({ length: 12 }, (_, offset) => ({ offset, value: `${offset}` })));
});

test('draining a node: producers and consumers use other nodes, without an error', async () => {
  const { cluster, client } = await started();
  await client.admin.ensureTopic({ name: 't' });
  const topic = client.topic('t', utf8);
  const history = new Recorder();
  const tail = tailing(topic, history);
  const writer = new Writer('w', topic, history, 8);
  await moreAcks([writer], 50, 'before the drain');
  const leader = await leaderOf(client, 't');
  await cluster.node(leader).drain();
  await moreAcks([writer], 50, 'while the old leader drains');
  expect(await leaderOf(client, 't')).not.toBe(leader);
  await cluster.stopNode(leader);
  await moreAcks([writer], 50, 'after it stopped');
  await writer.stop();
  expect(writer.failures).toEqual([]);
  const { offset: count } = await topic.tail();
  await eventually(() => tail.records.length >= count || tail.failure() !== undefined, { what: 'the consumer' });
  expectKept(history, 'tail', tail.records);
});
