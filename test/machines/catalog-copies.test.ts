/** The history of a topic in the catalog, and the job ids that come from it. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { findJob, jobIdAt } from '../../src/features/queues/jobs/job-ids.ts';
import { Catalog, type CatalogCommand, type CatalogTopic } from '../../src/machines/index.ts';
import { forkOf, historyOf, TIMELINES_MAX, type Timeline } from '../../src/protocol/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const MARK = { source: 'eu:4437', clusterId: 'eu', topicId: 9, epoch: 1 };
const FIRST: Timeline = { clusterId: 'eu', number: 9, firstOffsets: [] };
const CREATE = { kind: 'create-topic', name: 't', partitions: 1, replicas: 1, retention: {} } as const;

/** A catalog with at most one topic. */
class Cluster {
  readonly catalog = new Catalog();
  #index = 0;

  constructor(clusterId: string) {
    this.apply({ kind: 'birth', clusterId, nodes: [{ id: 'n1', diskUuid: 'd' }] });
  }

  get topic(): CatalogTopic {
    return this.catalog.topic('t')!;
  }

  get history(): readonly Timeline[] {
    return historyOf(this.topic, this.catalog.clusterId);
  }

  apply(command: CatalogCommand): string {
    this.#index += 1;
    return this.catalog.apply(command, { index: this.#index, appendTimeMs: 5 });
  }

  promote(number: number, firstOffsets: readonly number[]): void {
    const topicId = this.topic.id;
    expect(this.apply({ kind: 'fence-mirror', topicId })).toBe('done');
    expect(this.apply({ kind: 'start-timeline', topicId, number, firstOffsets })).toBe('done');
  }
}

function copy(timelines: readonly Timeline[] = [FIRST]): Cluster {
  const us = new Cluster('us');
  expect(us.apply({ ...CREATE, mirror: MARK, timelines })).toBe('done');
  return us;
}

test('an ordinary topic stores nothing new, and neither does one that 0.3.0 copies and promotes', () => {
  const us = new Cluster('us');
  us.apply(CREATE);
  const own = [{ clusterId: 'us', number: 2, firstOffsets: [] }];
  expect(us.history).toEqual(own);
  us.apply({ kind: 'set-mirror', name: 't', mirror: MARK });
  expect(us.history).toEqual([FIRST]);
  expect(us.apply({ kind: 'set-mirror', name: 't', mirror: { ...MARK, isPromoted: true } })).toBe('done');
  expect(us.history).toEqual(own);
  expect(jobIdAt(us.topic, 0, 5)).toBe('2-0-5');
  expect(Buffer.from(encodeMachine(us.catalog)).toString()).not.toMatch(/timelines|isPromoting/);
});

test('a copy that 0.3.0 made keeps the ids of its source when it is promoted now', () => {
  const us = new Cluster('us');
  us.apply(CREATE);
  us.apply({ kind: 'set-mirror', name: 't', mirror: MARK });
  us.promote(2 ** 40, [10]);
  expect([9, 10].map((offset) => jobIdAt(us.topic, 0, offset))).toEqual(['9-0-9', `${2 ** 40}-0-10`]);
});

test('a mark for one topic id leaves any other topic of that name alone', () => {
  const us = new Cluster('us');
  us.apply(CREATE);
  const set = { kind: 'set-mirror', name: 't', mirror: MARK, topicId: us.topic.id } as const;
  expect([us.apply({ ...set, topicId: set.topicId + 1 }), us.topic.mirror]).toEqual(['not-found', undefined]);
  expect([us.apply(set), us.topic.mirror]).toEqual(['done', MARK]);
});

test('a copy never gets the number of one of its timelines as its id', () => {
  const us = new Cluster('us');
  const create = { ...CREATE, mirror: MARK, timelines: [{ ...FIRST, number: 2 }] };
  expect([us.apply(create), us.apply(create)]).toEqual(['changed', 'done']);
  expect(us.topic.id).toBe(3);
});

test('a timeline starts once, and only after the mirror is fenced', () => {
  const us = copy();
  const start = { kind: 'start-timeline', topicId: 2, number: 2 ** 40, firstOffsets: [4] } as const;
  const fence = { kind: 'fence-mirror', topicId: 2 } as const;
  const resume = { kind: 'set-mirror', name: 't', mirror: { ...MARK, epoch: 2 } } as const;
  const promoteAsBefore = { kind: 'set-mirror', name: 't', mirror: { ...MARK, isPromoted: true } } as const;
  const steps = [start, promoteAsBefore, fence, fence, resume, start, { ...start, number: 2 ** 41 }, fence, resume];
  const outcomes = steps.map((command) => {
    const outcome = us.apply(command);
    const restored = new Catalog();
    restoreMachine(restored, encodeMachine(us.catalog));
    expect(restored.topic('t')).toEqual(us.topic);
    expect(Buffer.compare(encodeMachine(restored), encodeMachine(us.catalog))).toBe(0);
    return outcome;
  });
  expect(outcomes).toEqual(['changed', 'changed', 'done', 'done', 'exists', 'done', 'exists', 'exists', 'exists']);
  expect(us.history).toEqual([FIRST, { clusterId: 'us', number: 2 ** 40, firstOffsets: [4] }]);
});

test('a full history drops its oldest timeline instead of refusing the promotion', () => {
  const us = copy(Array.from({ length: TIMELINES_MAX }, (_, at) => ({ ...FIRST, number: 9 + at, firstOffsets: [at] })));
  us.promote(2 ** 40, [500]);
  expect(us.history).toHaveLength(TIMELINES_MAX);
  expect([1, 500].map((offset) => jobIdAt(us.topic, 0, offset))).toEqual(['10-0-1', `${2 ** 40}-0-500`]);
});

test('a partition that is added belongs to the current timeline', () => {
  const us = copy();
  us.promote(2 ** 40, [7]);
  us.apply({ kind: 'set-partitions', name: 't', partitions: 2, replicas: 1 });
  expect(jobIdAt(us.topic, 1, 0)).toBe(`${2 ** 40}-1-0`);
  expect([0, 1].map((partition) => forkOf(us.history, [FIRST], partition))).toEqual([7, 0]);
});

test('the id of a lost job names nothing, and that of a released worker names its job unless it is ambiguous', () => {
  const us = copy();
  us.promote(2 ** 40, [7]);
  const find = ({ catalog, topic }: Cluster, id: string): number | undefined => findJob(catalog, topic, id)?.offset;
  const ids = ['9-0-6', '9-0-7', `${2 ** 40}-0-6`, `${2 ** 40}-0-7`, '2-0-6', '2-0-7', '9-1-0', '9-0', 'x'];
  expect(ids.map((id) => find(us, id))).toEqual([6, undefined, undefined, 7, 6, 7, undefined, undefined, undefined]);
  // A mirror of 0.3.0 gave this copy the id that its source has.
  const upgraded = new Cluster('us');
  upgraded.apply(CREATE);
  upgraded.apply({ kind: 'set-mirror', name: 't', mirror: { ...MARK, topicId: 2 } });
  upgraded.promote(2 ** 40, [7]);
  expect(['2-0-6', '2-0-7'].map((id) => find(upgraded, id))).toEqual([6, undefined]);
});

test('in any tree of copies, a record has one id, no two records share one, and forks are exact', async () => {
  const step = fc.record({ from: fc.nat(), copied: fc.nat(12), appended: fc.nat(4) });
  const property = fc.property(fc.array(step, { maxLength: 8 }), (steps) => {
    const root = new Cluster('c0');
    root.apply(CREATE);
    const logs = [{ cluster: root, records: ['0/0', '0/1', '0/2'] }];
    for (const { from, copied, appended } of steps) {
      const source = logs[from % logs.length]!;
      const cluster = new Cluster(`c${logs.length}`);
      while (cluster.apply({ ...CREATE, mirror: MARK, timelines: source.cluster.history }) === 'changed');
      const kept = source.records.slice(0, copied);
      cluster.promote(2 ** 32 + logs.length, [kept.length]);
      const added = Array.from({ length: appended }, (_, at) => `${logs.length}/${at}`);
      logs.push({ cluster, records: [...kept, ...added] });
    }
    for (const a of logs) {
      for (const b of logs) {
        const fork = forkOf(a.cluster.history, b.cluster.history, 0)!;
        for (const [offset, record] of a.records.slice(0, b.records.length).entries()) {
          const isSame = record === b.records[offset];
          expect(jobIdAt(a.cluster.topic, 0, offset) === jobIdAt(b.cluster.topic, 0, offset)).toBe(isSame);
          expect(offset < fork).toBe(isSame);
        }
      }
    }
  });
  await fc.assert(property, { numRuns: 40 });
});

test('topics that were set up alike in two clusters have no fork', () => {
  expect(forkOf([FIRST], [{ ...FIRST, clusterId: 'us' }], 0)).toBeUndefined();
  expect(forkOf([FIRST], [FIRST], 0)).toBe(Number.POSITIVE_INFINITY);
});

test('the pause of a restore ends at its promotion, though the append times of the catalog are ahead', () => {
  const us = new Cluster('us');
  us.apply({ ...CREATE, mirror: { ...MARK, hasTimes: true, takenAtMs: 1 }, timelines: [FIRST] });
  const topicId = us.topic.id;
  us.apply({ kind: 'fence-mirror', topicId });
  us.apply({ kind: 'start-timeline', topicId, number: 77, firstOffsets: [0], atMs: 3 });
  expect(us.history.at(-1)!.paused).toEqual({ fromMs: 1, untilMs: 3 });
});

test('a snapshot keeps the stored form of the times that a copy has lost', () => {
  const us = copy();
  expect(us.apply({ kind: 'lose-times', topicId: us.topic.id, fromMs: 2, untilMs: 4 })).toBe('done');
  const bytes = encodeMachine(us.catalog);
  expect(Buffer.from(bytes).toString()).toContain('"number":9,"firstOffsets":[],"untimed":{"fromMs":2,"untilMs":4}}');
  const restored = new Catalog();
  restoreMachine(restored, bytes);
  expect(restored.topic('t')!.timelines).toEqual(us.history);
});
