/** The archive of a topic in the catalog. Nodes of different versions must store the same states. */
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand, obstacleToArchive } from '../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const CREATE = { kind: 'create-topic', partitions: 1, replicas: 1, retention: {} } as const;
const CONFIGURE = { kind: 'configure-topic', name: 'a.steps' } as const;
const QUEUE = { name: 'q', from: 'earliest', holdMs: 1, maxDeliveries: 1, backoffMs: [], deadLetters: false } as const;

/** A catalog with the topics `a`, `b` and `a.steps`. Each command is followed by a snapshot and its restoration. */
function started() {
  const catalog = new Catalog();
  let index = 0;
  const apply = (command: CatalogCommand) => {
    const outcome = catalog.apply(JSON.parse(JSON.stringify(command)), { index: ++index, appendTimeMs: 5 });
    restoreMachine(catalog, encodeMachine(catalog));
    return outcome;
  };
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  for (const name of ['a', 'b', 'a.steps']) apply({ ...CREATE, name });
  return { catalog, apply, text: () => Buffer.from(encodeMachine(catalog)).toString() };
}

function setQueue(topic: string, deadLetters: string | false = false): CatalogCommand {
  return { kind: 'set-queue', topic, queue: { ...QUEUE, deadLetters, ratePerSecond: undefined } };
}

test('changes are merged, keep one stored form, and need feature level 15', () => {
  const { apply, text } = started();
  const steps: readonly (readonly [CatalogCommand, string])[] = [
    [{ ...CONFIGURE, archive: { isPaused: true, localBytes: 2 } }, '{"localBytes":2,"isPaused":true}'],
    [{ ...CONFIGURE, archive: { localMs: 1 } }, '{"localMs":1,"localBytes":2,"isPaused":true}'],
    [{ ...CONFIGURE, archive: { localBytes: null, isPaused: false } }, '{"localMs":1}'],
    [{ ...CONFIGURE, archive: { localMs: null } }, '{}'],
    [
      { ...CREATE, name: 'new', archive: { isPaused: false, localBytes: 3, localMs: 4 } },
      '{"localMs":4,"localBytes":3}',
    ],
  ];
  for (const [command, stored] of steps) {
    expect(apply(command)).toBe('done');
    expect([...text().matchAll(/"archive":({.*?})/g)].at(-1)![1]).toBe(stored);
  }
});

test('the commands of released clients leave the archive alone', () => {
  const { apply, catalog } = started();
  apply({ ...CONFIGURE, archive: { localMs: 1, isPaused: true } });
  apply({ kind: 'set-retention', name: 'a.steps', retention: { maxBytes: 5 } });
  apply({ ...CONFIGURE, retention: { maxBytes: null }, kafka: { settings: {} } });
  expect(catalog.topic('a.steps')!.archive).toEqual({ localMs: 1, isPaused: true });
});

test.for<[string, CatalogCommand]>([
  ['compaction', { ...CONFIGURE, compaction: {} }],
  ['queues', setQueue('a.steps')],
  ['job-options', { kind: 'use-job-options', name: 'a.steps' }],
  ['dead-letters', setQueue('b', 'a.steps')],
  ['steps', setQueue('a')],
  ['streams', { kind: 'begin-streams', name: 'a.steps' }],
])('of the archive and %s, the later entry is refused and changes nothing', ([obstacle, other]) => {
  const archiving: CatalogCommand = { ...CONFIGURE, archive: {}, retention: { maxBytes: 1 } };
  for (const [first, second] of [
    [archiving, other],
    [other, archiving],
  ] as const) {
    const { apply, text, catalog } = started();
    expect(apply(first)).toBe('done');
    const before = text();
    expect([apply(second), text()]).toEqual(['invalid', before]);
    expect(obstacleToArchive(catalog.topic('a.steps')!, catalog.topics())).toBe(first === other ? obstacle : undefined);
  }
});

test('one entry cannot combine the archive with an obstacle', () => {
  const { apply } = started();
  apply(setQueue('b', 'letters'));
  apply({ ...CREATE, kind: 'create-internal-topic', name: '.later' });
  const archive = {};
  for (const command of [
    { ...CREATE, name: 'new', archive, compaction: { tombstoneRetentionMs: 1 } },
    { ...CREATE, name: 'new', archive, streams: true },
    { ...CREATE, name: 'letters', archive },
    { ...CREATE, name: 'b.steps', archive },
    { ...CONFIGURE, archive, compaction: {} },
    { ...CONFIGURE, name: '.later', archive },
    { ...CONFIGURE, archive: null as never },
  ] as const) {
    expect(apply(command), JSON.stringify(command)).toBe('invalid');
  }
});

test("an archived topic loses the declarations of Kafka's clients that contradict its archive", () => {
  const { apply, catalog } = started();
  const agreeing = { 'local.retention.bytes': '-1', 'segment.ms': '1' };
  const kafka = { settings: { ...agreeing, 'remote.storage.enable': 'false', 'local.retention.ms': '9' } };
  const declared = () => catalog.topic('a.steps')!.kafka!.settings;
  apply({ ...CONFIGURE, kafka });
  expect(declared()).toEqual(kafka.settings);
  apply({ ...CONFIGURE, archive: { localMs: 5 } });
  expect(declared()).toEqual(agreeing);
  apply({ ...CONFIGURE, kafka });
  expect(declared()).toEqual(agreeing);
});
