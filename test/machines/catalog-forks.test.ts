/** The timeline of an accepted loss, and the ids that depend on it. */
import { expect, test } from 'vitest';
import { timelineOf } from '../../src/features/later/ids.ts';
import { answeredIdsAt, findJob, jobIdAt } from '../../src/features/queues/jobs/job-ids.ts';
import { Catalog, type CatalogCommand, type CatalogTopic } from '../../src/machines/index.ts';
import { LOSS_NUMBER_MIN, TIMELINES_MAX } from '../../src/protocol/index.ts';
import { lineageOf } from '../../src/protocol/lineage.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const ID = 2;
const [A, B] = [LOSS_NUMBER_MIN + 1, LOSS_NUMBER_MIN + 2];
const FORK = { kind: 'fork-partition', topicId: ID, partition: 0, firstOffset: 5, number: A, after: ID } as const;
const SOURCE = { clusterId: 'eu', number: 9, firstOffsets: [] };
const COPY = { mirror: { source: 'eu:4437', clusterId: 'eu', topicId: 9, epoch: 1 }, timelines: [SOURCE] };

/** A catalog with a topic of two partitions. */
class Cluster {
  readonly catalog = new Catalog();
  #index = 0;

  constructor(copy: Partial<typeof COPY> = {}) {
    this.apply({ kind: 'birth', clusterId: 'us', nodes: [{ id: 'n1', diskUuid: 'd' }] });
    this.apply({ kind: 'create-topic', name: 't', partitions: 2, replicas: 1, retention: {}, ...copy });
  }

  get topic(): CatalogTopic {
    return this.catalog.topic('t')!;
  }

  apply(command: CatalogCommand): string {
    this.#index += 1;
    return this.catalog.apply(command, { index: this.#index, appendTimeMs: 5 });
  }
}

test('new jobs of that partition get new ids, and all other ids and cursors stay', () => {
  const us = new Cluster();
  const lineage = lineageOf(us.topic, 1, 'us');
  expect(us.apply(FORK)).toBe('done');
  const ids = [jobIdAt(us.topic, 0, 4), jobIdAt(us.topic, 0, 5), jobIdAt(us.topic, 1, 5)];
  expect(ids).toEqual(['2-0-4', `${A}-0-5`, '2-1-5']);
  for (const id of ids) expect(findJob(us.catalog, us.topic, id)).toBeDefined();
  expect(lineageOf(us.topic, 1, 'us')).toBe(lineage);
  const restored = new Catalog();
  restoreMachine(restored, encodeMachine(us.catalog));
  expect(restored.topic('t')).toEqual(us.topic);
});

test('the id of a lost job names no new one, except in the streams of a worker before 0.4.0', () => {
  const us = new Cluster();
  us.apply(FORK);
  expect(findJob(us.catalog, us.topic, '2-0-5')).toBeUndefined();
  expect(answeredIdsAt(us.catalog, us.topic, 0, 5)).toEqual([`${A}-0-5`, '2-0-5']);
});

test('a repeated or late command changes nothing', () => {
  const us = new Cluster();
  us.apply(FORK);
  const { topic } = us;
  expect([us.apply({ ...FORK, after: A }), us.apply({ ...FORK, number: B })]).toEqual(['exists', 'changed']);
  expect(us.topic).toBe(topic);
});

test('a second loss can reach back beyond the first', () => {
  const us = new Cluster();
  us.apply(FORK);
  expect(us.apply({ ...FORK, firstOffset: 3, number: B, after: A })).toBe('done');
  expect(us.topic.timelines!.map(({ firstOffsets }) => firstOffsets[0])).toEqual([undefined, 3, 3]);
  expect(jobIdAt(us.topic, 0, 5)).toBe(`${B}-0-5`);
});

test('a full history gets no timeline, so its oldest jobs keep their ids', () => {
  const us = new Cluster();
  for (let at = 1; at < TIMELINES_MAX; at += 1)
    us.apply({ ...FORK, number: A + at, after: at === 1 ? ID : A + at - 1 });
  expect(us.apply({ ...FORK, after: A + TIMELINES_MAX - 1 })).toBe('too-many');
  expect(jobIdAt(us.topic, 0, 4)).toBe('2-0-4');
});

test('a copy gets no timeline', () => {
  const us = new Cluster(COPY);
  expect([us.apply({ ...FORK, after: SOURCE.number }), us.topic.timelines]).toEqual(['exists', [SOURCE]]);
});

test('the ids of delayed batches are read as before the loss', () => {
  const [ordinary, promoted] = [new Cluster(), new Cluster(COPY)];
  promoted.apply({ kind: 'fence-mirror', topicId: ID });
  promoted.apply({ kind: 'start-timeline', topicId: ID, number: 2 ** 40, firstOffsets: [1, 1] });
  expect([ordinary.apply(FORK), promoted.apply({ ...FORK, after: 2 ** 40 })]).toEqual(['done', 'done']);
  expect([timelineOf(ordinary.topic), timelineOf(promoted.topic)]).toEqual([undefined, 2 ** 40]);
});
