import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Chunked } from '../../src/base/chunks.ts';
import { Catalog, type CatalogCommand, commandProblem } from '../../src/machines/catalog/catalog.ts';
import { UnsupportedEntry } from '../../src/machines/machine.ts';
import { TOPICS_MAX } from '../../src/protocol/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const NODES = ['n1', 'n2', 'n3'].map((id) => ({ id, diskUuid: `${id}-disk` }));
const BIRTH: CatalogCommand = { kind: 'birth', clusterId: 'c', nodes: NODES };

function create(name: string, partitions = 1, replicas = 3): CatalogCommand {
  return { kind: 'create-topic', name, partitions, replicas, retention: {} };
}

/** Applies commands as entries 1, 2, ...; their outcomes. */
function applied(commands: readonly unknown[], catalog = new Catalog(), first = 1): string[] {
  return commands.map((command, at) => catalog.apply(command, { index: first + at, appendTimeMs: 5 }));
}

function born(...commands: readonly unknown[]): Catalog {
  const catalog = new Catalog();
  applied([BIRTH, ...commands], catalog);
  return catalog;
}

describe('first offsets', () => {
  const topic = (firstOffsets: unknown) => ({ ...create('t', 2, 1), firstOffsets });

  test('are kept for each partition that has one, over a snapshot too', () => {
    expect(applied([BIRTH, topic([0, 2 ** 52])])).toEqual(['done', 'done']);
    const catalog = born(topic([0, 70]));
    const [, second] = catalog.topic('t')!.partitions;
    const copy = new Catalog();
    restoreMachine(copy, encodeMachine(catalog));
    for (const each of [catalog, copy]) {
      expect(each.firstOffsetOf(second!.groupId - 1)).toBeUndefined();
      expect(each.firstOffsetOf(second!.groupId)).toBe(70);
    }
  });

  test.each([
    { bad: [1] },
    { bad: [1, 2, 3] },
    { bad: [1, -1] },
    { bad: [1, 0.5] },
    { bad: '12' },
    { bad: [1, 2 ** 53] },
    // No record could follow that one.
    { bad: [1, Number.MAX_SAFE_INTEGER] },
    { bad: [1, 2 ** 52 + 1] },
  ])('that are no two offsets are refused: $bad', ({ bad }) => {
    expect(applied([BIRTH, topic(bad)])).toEqual(['done', 'invalid']);
  });
});

describe('configure-topic', () => {
  const change = (settings: object) => ({ kind: 'configure-topic', name: 't', ...settings });
  const queueOn = (topic: string, deadLetters: string | false) => ({
    kind: 'set-queue',
    topic,
    queue: { name: 'q', deadLetters },
  });

  test('merges settings, counts only real changes of compaction, and survives a snapshot', () => {
    const catalog = born(
      { ...create('t'), retention: { maxBytes: 9, maxAgeMs: 8 } },
      change({ retention: { maxAgeMs: null }, compaction: { maxLagMs: 7, minLagMs: 6 } }),
      change({ retention: { maxRecords: 5 }, compaction: { tombstoneRetentionMs: 4, maxLagMs: null } }),
      change({ compaction: { minLagMs: 6 } }),
    );
    const copy = new Catalog();
    restoreMachine(copy, encodeMachine(catalog));
    expect(encodeMachine(copy)).toEqual(encodeMachine(catalog));
    const { retention, compaction, compactionEpoch } = copy.topic('t')!;
    expect(retention).toEqual({ maxBytes: 9, maxRecords: 5 });
    expect(compaction).toEqual({ tombstoneRetentionMs: 4, keepsEmpty: true, minLagMs: 6 });
    expect(compactionEpoch).toBe(2);
  });

  test('never turns the tombstones of an older topic into values', () => {
    const old = { ...create('t'), compaction: { tombstoneRetentionMs: 1 } };
    const { compaction } = born(old, change({ compaction: { minLagMs: 2 } })).topic('t')!;
    expect(compaction).toEqual({ tombstoneRetentionMs: 1, minLagMs: 2 });
  });

  test.each([
    { kind: 'begin-streams', name: 't' },
    { kind: 'use-job-options', name: 't' },
    queueOn('t', false),
    queueOn('other', 't'),
  ])('refuses compaction, and changes nothing else, after %j', (obstacle) => {
    const catalog = born(create('t'), create('other'), obstacle);
    const before = catalog.topic('t');
    expect(applied([change({ compaction: {}, retention: { maxBytes: 1 } })], catalog, 9)).toEqual(['invalid']);
    expect(catalog.topic('t')).toBe(before);
  });

  test('a compacted topic grows only if the command says so', () => {
    const plain = { ...create('t'), compaction: { tombstoneRetentionMs: 1 } };
    const grow = { kind: 'set-partitions', name: 't', partitions: 2, replicas: 3 } as const;
    const forced = { ...grow, evenIfCompacted: true } as const;
    expect(applied([grow, forced], born(plain), 9)).toEqual(['invalid', 'done']);
  });
});

describe('rules', () => {
  test.each([
    ['a second birth', [BIRTH], 'exists'],
    ['a name that is taken', [create('t'), create('t')], 'exists'],
    ['a name that was freed', [create('t'), { kind: 'delete-topic', name: 't' }, create('t')], 'done'],
    ['retention of what is not there', [{ kind: 'set-retention', name: 't', retention: {} }], 'not-found'],
    ['retention that is none', [create('t'), { kind: 'set-retention', name: 't', retention: 5 }], 'invalid'],
    ['deleting what is not there', [{ kind: 'delete-topic', name: 't' }], 'not-found'],
    ['no partition', [create('t', 0)], 'invalid'],
    ['half a partition', [create('t', 1.5)], 'invalid'],
    ['more replicas than nodes', [create('t', 1, 4)], 'invalid'],
    ['a name that is none', [create('../t')], 'invalid'],
    ['a topic without retention', [{ kind: 'create-topic', name: 't', partitions: 1, replicas: 1 }], 'invalid'],
    ['a name that is no text', [{ kind: 'delete-topic', name: 7 }], 'invalid'],
  ] as const)('%s: %#', (_, commands, outcome) => {
    expect(applied([BIRTH, ...commands]).at(-1)).toBe(outcome);
  });

  test('a command that is refused changes nothing', () => {
    const catalog = born(create('t'));
    const [before, version] = [encodeMachine(catalog), catalog.version];
    applied([create('t'), create('x', 0), { kind: 'delete-topic', name: 'y' }, BIRTH], catalog, 9);
    expect([Buffer.compare(encodeMachine(catalog), before), catalog.version]).toEqual([0, version]);
  });

  test('topics have a cap', () => {
    const catalog = born();
    let last = '';
    for (let i = 0; i <= TOPICS_MAX; i += 1) [last] = applied([create(`t${i}`)], catalog, i + 2) as [string];
    expect([last, catalog.topics().length]).toEqual(['too-many', TOPICS_MAX]);
  });

  test('a kind from a newer version is reported as unsupported without its fields, and never proposed', () => {
    const command = { kind: 'rename-topic', secret: 's3cret' };
    expect(() => applied([command])).toThrow(UnsupportedEntry);
    expect(() => applied([command])).toThrow(/^a catalog command of kind "rename-topic": written by a newer logdrive$/);
    expect(['x', null, { kind: 'rename-topic' }, {}].map(commandProblem)).toEqual(Array(4).fill('unknown'));
    expect(commandProblem({ kind: 'create-topic', name: 't' })).toBe('malformed');
    expect(commandProblem(create('t'))).toBeUndefined();
  });
});

describe('ids', () => {
  test('of a topic that is created again are new, and so are its groups', () => {
    const catalog = born(create('t', 2));
    const old = catalog.topic('t')!;
    applied([{ kind: 'delete-topic', name: 't' }, create('t', 2)], catalog, 10);
    const made = catalog.topic('t')!;
    expect(catalog.topicById(old.id)).toBeUndefined();
    expect(made.id).toBe(11);
    expect(made.partitions.map(({ groupId }) => groupId)).toEqual([3, 4]);
  });

  test('distinguish deleted groups from unknown ones', () => {
    const catalog = born(create('t', 2), create('u'), { kind: 'delete-topic', name: 't' });
    expect([0, 1, 2, 3, 4].map((groupId) => catalog.isDeleted(groupId))).toEqual([false, true, true, false, false]);
    expect([3, 4].map((groupId) => catalog.hasAssigned(groupId))).toEqual([true, false]);
  });

  test('spread leaders and replicas over the nodes', () => {
    const catalog = born(create('t', 6, 2));
    const replicas = catalog.topic('t')!.partitions.map((partition) => partition.replicas.join());
    expect(replicas).toEqual(['n1,n2', 'n2,n3', 'n3,n1', 'n1,n2', 'n2,n3', 'n3,n1']);
  });
});

describe('determinism', () => {
  const name = fc.constantFrom('a', 'b', 'c', '..');
  const retention = fc.record({ maxBytes: fc.option(fc.nat(), { nil: undefined }) });
  const command = fc.oneof(
    fc.record({
      kind: fc.constant('create-topic'),
      name,
      partitions: fc.integer({ min: 0, max: 4 }),
      replicas: fc.integer({ min: 0, max: 4 }),
      retention,
    }),
    fc.record({ kind: fc.constant('set-retention'), name, retention }),
    fc.record({ kind: fc.constant('delete-topic'), name }),
    fc.constant(BIRTH),
  );

  test('a replica that is restored behind each entry has the bytes of one that never stopped, through a move', () => {
    // A second move of a partition finds what the first one left in it, in memory or as JSON kept it.
    const leave = (from: string, to: string): readonly unknown[] => [
      { kind: 'add-node', id: to, diskUuid: `${to}-disk`, peerAddress: `${to}:1` },
      { kind: 'node-joined', id: to },
      { kind: 'remove-node', id: from, by: to },
      { kind: 'moved', groupId: 1, from, to },
      { kind: 'node-gone', id: from },
    ];
    const [live, restored] = [new Catalog(), new Catalog()];
    for (const [at, command] of [BIRTH, create('t'), ...leave('n1', 'n4'), ...leave('n2', 'n5')].entries()) {
      const outcomes = [live, restored].map((catalog) => applied([command], catalog, at + 1));
      expect(outcomes).toEqual([['done'], ['done']]);
      expect(Buffer.from(encodeMachine(restored)).toString()).toBe(Buffer.from(encodeMachine(live)).toString());
      restoreMachine(restored, encodeMachine(restored));
    }
    expect(live.topic('t')?.partitions).toMatchObject([{ replicas: ['n4', 'n5', 'n3'], founders: ['n1', 'n2', 'n3'] }]);
  });

  test('a catalog restored anywhere goes on as the one that was never stopped', async () => {
    await fc.assert(
      fc.property(fc.array(command, { maxLength: 30 }), fc.nat(30), (commands, cut) => {
        // Commands travel as JSON: what is undefined is not there.
        const travelled = JSON.parse(JSON.stringify(commands)) as unknown[];
        const live = born();
        const outcomes = applied(travelled, live, 2);
        const before = born();
        applied(travelled.slice(0, cut), before, 2);
        const copy = new Catalog();
        restoreMachine(copy, encodeMachine(before));
        expect(applied(travelled.slice(cut), copy, 2 + Math.min(cut, travelled.length))).toEqual(outcomes.slice(cut));
        expect(Buffer.compare(encodeMachine(copy), encodeMachine(live))).toBe(0);
        expect(copy.topics()).toEqual(live.topics());
        expect(copy.founding).toEqual(live.founding);
        for (const topic of live.topics()) expect(copy.topicById(topic.id)).toEqual(copy.topic(topic.name));
      }),
      { numRuns: 200 },
    );
  });

  test('a snapshot of a newer version is refused', () => {
    expect(() => restoreMachine(new Catalog(), Buffer.from('{"v":9}'))).toThrow(/newer/);
  });
});

describe('streams', () => {
  const begin = { kind: 'begin-streams', name: 't' };
  const begun = { kind: 'streams-begun', name: 't' };

  test('of an existing topic begin first, and are there once all logs have them', () => {
    const catalog = born(create('t', 2));
    expect(applied([begun, begin, { ...create('u'), streams: true }], catalog, 10)).toEqual([
      'not-found',
      'done',
      'done',
    ]);
    expect(catalog.switching).toMatchObject([{ name: 't', wasSwitched: true }]);
    expect(catalog.topic('t')!.streams).toBeUndefined();
    expect(applied([{ kind: 'set-partitions', name: 't', partitions: 3, replicas: 2 }], catalog, 20)).toEqual([
      'invalid',
    ]);
    expect(applied([begun, begin, begun], catalog, 30)).toEqual(['done', 'done', 'done']);
    const copy = new Catalog();
    restoreMachine(copy, encodeMachine(catalog));
    for (const each of [catalog, copy]) {
      expect(each.switching).toEqual([]);
      expect(each.topic('t')).toMatchObject({ streams: true, wasSwitched: true });
      // The log of the partition says where they begin.
      expect([1, 3].map((groupId) => each.streamsFromOf(groupId))).toEqual([undefined, 0]);
    }
  });

  test('of a restored topic begin where they did', () => {
    const catalog = born({ ...create('t', 2), streams: true, streamsFrom: [0, 7] });
    expect([1, 2].map((groupId) => catalog.streamsFromOf(groupId))).toEqual([0, 7]);
  });

  test.each([
    ['a compacted topic', [{ ...create('t'), compaction: { tombstoneRetentionMs: 1 } }, begin], 'invalid'],
    ['no topic', [begin], 'not-found'],
    [
      'one of the cluster itself',
      [
        { kind: 'create-internal-topic', name: '.t', partitions: 1, replicas: 1 },
        { ...begin, name: '.t' },
      ],
      'invalid',
    ],
  ])('cannot begin in %s', (_, commands, outcome) => {
    expect(applied([BIRTH, ...commands]).at(-1)).toBe(outcome);
  });
});

describe('partitions that are added', () => {
  const grow = (partitions: number, name = 't') => ({ kind: 'set-partitions', name, partitions, replicas: 2 });

  test('get groups and replicas of their own, and those before them stay', () => {
    const catalog = born(create('t', 2), create('u'));
    const before = catalog.topic('t')!;
    expect(applied([grow(4), grow(4)], catalog, 10)).toEqual(['done', 'done']);
    const { id, partitions } = catalog.topic('t')!;
    expect([id, partitions.slice(0, 2)]).toEqual([before.id, before.partitions]);
    expect(partitions.map(({ partition, groupId }) => [partition, groupId])).toEqual([
      [0, 1],
      [1, 2],
      [2, 4],
      [3, 5],
    ]);
    expect(partitions[3]!.replicas).toHaveLength(2);
    expect(catalog.topicOfGroup(5)?.name).toBe('t');
  });

  test.each([
    ['fewer', [create('t', 2), grow(1)], 'invalid'],
    ['too many', [create('t', 2), grow(257)], 'invalid'],
    ['those of a compacted topic', [{ ...create('t'), compaction: { tombstoneRetentionMs: 1 } }, grow(2)], 'invalid'],
    ['those of no topic', [grow(2)], 'not-found'],
  ])('%s are refused', (_, commands, outcome) => {
    expect(applied([BIRTH, ...commands]).at(-1)).toBe(outcome);
  });
});

describe('a snapshot', () => {
  test('has the bytes of the first release, in pieces, and is read in pieces', () => {
    const catalog = born(...Array.from({ length: 1_000 }, (_, at) => create(`topic-${at}`, 1 + (at % 3))));
    const { founding, nodes: members, gone } = catalog;
    const topics = catalog.topics().map(({ id, name, partitions, retention }) => ({ id, name, partitions, retention }));
    const whole = JSON.stringify({ v: 1, founding, nextGroupId: 2_000, topics, members, gone });
    const encoding = catalog.freeze().encode();
    // What is applied meanwhile is not in it.
    applied([create('later')], catalog, 2_000);
    const written = piecesOf(encoding);
    expect(Buffer.from(written.value).toString()).toBe(whole);
    const copy = new Catalog();
    const read = piecesOf(copy.decode(written.value));
    expect(copy.topics()).toEqual([]);
    read.value();
    expect(copy.topics()).toEqual(catalog.topics().slice(0, -1));
    expect(Math.min(written.pieces, read.pieces)).toBeGreaterThan(1);
  });

  test.each([
    create('later', 1, 2),
    { kind: 'set-partitions', name: 't', partitions: 2, replicas: 2 },
    { kind: 'drain-node', id: 'n1', isDrained: true },
    { kind: 'node-gone', id: 'n3' },
  ])('omits a $kind that is applied before its encoding begins', (command) => {
    const catalog = born({ kind: 'remove-node', id: 'n3' }, create('t', 1, 2));
    const before = Buffer.from(encodeMachine(catalog)).toString();
    const frozen = catalog.freeze();
    expect(applied([command], catalog, 10)).toEqual(['done']);
    expect(Buffer.from(piecesOf(frozen.encode()).value).toString()).toBe(before);
  });
});

function piecesOf<T>(work: Chunked<T>): { readonly value: T; readonly pieces: number } {
  for (let pieces = 1; ; pieces += 1) {
    const { done, value } = work.next();
    if (done) return { value, pieces };
  }
}

describe('a copy of a topic in another cluster', () => {
  const mark = { source: 'eu:4437', clusterId: 'eu', topicId: 9, epoch: 5 };
  const set = (mirror: object, again?: boolean): unknown => ({ kind: 'set-mirror', name: 't', mirror, again });

  test('has one mirror at a time, and is taken back after a promotion only if that is wanted', () => {
    const catalog = born(create('t'));
    const promoted = { ...mark, isPromoted: true };
    const commands = [set(mark), set({ ...mark, epoch: 4 }), set({ ...mark, epoch: 6 }), set(promoted)];
    expect(applied(commands, catalog, 9)).toEqual(['done', 'used-up', 'done', 'done']);
    const later = { ...mark, epoch: 7 };
    expect(applied([set(later), set(later, true)], catalog, 20)).toEqual(['exists', 'done']);
    expect(applied([{ ...(set(mark) as object), name: 'x' }], catalog, 30)).toEqual(['not-found']);
    const copy = new Catalog();
    restoreMachine(copy, encodeMachine(catalog));
    expect(copy.topic('t')?.mirror).toEqual(later);
    expect(Buffer.compare(encodeMachine(copy), encodeMachine(catalog))).toBe(0);
  });
});
