/** The rules of the coordinator: what each command changes, and what it refuses. */
import { describe, expect, test } from 'vitest';
import { Coordinator, encodeCommand } from '../../../../src/features/groups/machine/index.ts';
import { UnsupportedEntry } from '../../../../src/machines/index.ts';
import { join, Log, lock, release, remove, save, TOPIC } from './support/log.ts';

describe('owners', () => {
  test('get a free partition at once, and another one only after its owner released it', () => {
    const log = new Log();
    log.all(join('a'), join('b'));
    log.assign('a', 'a');
    expect(log.owners()).toEqual(['a', 'a']);
    log.assign('a', 'b');
    expect(log.owners()).toEqual(['a', 'a>b']);
    const { grant } = log.row(1)!;
    // These belong to another grant or another consumer.
    log.all(release('a', 1, grant - 1), release('b', 1, grant));
    expect(log.owners()).toEqual(['a', 'a>b']);
    log.apply(release('a', 1, grant));
    expect(log.owners()).toEqual(['a', 'b']);
    expect(log.row(1)!.grant).toBe(log.index);
    // Again, after its answer was lost.
    log.apply(release('a', 1, grant));
    expect(log.owners()).toEqual(['a', 'b']);
  });

  test('are replaced when they are removed', () => {
    const log = new Log();
    log.all(join('a'), join('b'), join('c'));
    log.assign('a', 'a', 'b');
    log.assign('b', 'c', 'b');
    log.apply(remove(['a', 'c']));
    expect(log.owners()).toEqual(['b', 'b']);
    expect(log.all(remove(['a']), remove(['x'], 'unknown'))).toEqual(['not-found', 'not-found']);
  });

  test('hand everything to a new consumer with the same instance', () => {
    const log = new Log();
    log.all(join('a', { instance: 'one' }), join('b', { instance: 'two' }));
    log.assign('a', 'b', 'b');
    log.assign('a', 'a', 'b');
    log.apply(join('c', { instance: 'one' }));
    expect(log.owners()).toEqual(['c', 'b>c', 'b']);
    expect(log.row(0)!.grant).toBe(log.index);
    expect([...log.group().consumers.keys()]).toEqual(['b', 'c']);
  });

  test('stay with the consumer that was started last, whatever arrives late', () => {
    const log = new Log();
    const [old, next] = [
      join('a', { instance: 'one', startedAtMs: 5 }),
      join('b', { instance: 'one', startedAtMs: 6 }),
    ];
    log.apply(next);
    log.assign('b');
    expect(log.apply(old)).toEqual({ kind: 'replaced', by: 'b' });
    expect(log.owners()).toEqual(['b']);
    expect(log.all(old, next, old)).toEqual(['replaced', 'done', 'replaced']);
    expect([...log.group().consumers.keys()]).toEqual(['b']);
  });

  test('are not changed by an assignment for other consumers', () => {
    const log = new Log();
    log.apply(join('a'));
    const { epoch } = log.group();
    log.all(join('b'));
    const rows = [{ topicId: TOPIC, partition: 0, consumer: 'a' }];
    expect(log.apply({ kind: 'assign', group: 'g', epoch, rows })).toEqual({ kind: 'stale' });
    expect(log.apply({ kind: 'assign', group: 'unknown', epoch, rows })).toEqual({ kind: 'stale' });
    expect(log.owners()).toEqual([]);
  });

  test('see in `changed` what concerns them, and nothing else', () => {
    const log = new Log();
    log.all(join('a'), join('b'), join('c'));
    const changed = (id: string) => log.group().consumers.get(id)!.changed;
    log.assign('a', 'a', 'c');
    const [a, c] = [changed('a'), changed('c')];
    log.assign('a', 'b', 'c');
    expect(changed('a')).toBeGreaterThan(a);
    // It gets the partition later.
    expect(changed('b')).toBe(2);
    log.apply(release('a', 1, log.row(1)!.grant));
    expect([changed('a'), changed('b'), changed('c')]).toEqual([log.index, log.index, c]);
    log.apply(save('a', { grant: log.row(0)!.grant }));
    log.apply(join('a', { topics: [TOPIC, 11] }));
    expect(changed('a')).toBe(log.index - 2);
  });
});

describe('a save', () => {
  const owned = (): { log: Log; grant: number } => {
    const log = new Log();
    log.all(join('a'), join('b'));
    log.assign('a', 'b');
    return { log, grant: log.row(0)!.grant };
  };

  test('of a consumer needs the partition and its grant', () => {
    const { log, grant } = owned();
    expect(log.apply(save('a', { grant, next: 5, term: 3, note: 'n' }))).toEqual({ kind: 'done' });
    expect(log.row(0)!.position).toEqual({ next: 5, term: 3, note: 'n', savedAtMs: 1_000 + log.index });
    const at = { topicId: TOPIC, partition: 0 };
    expect(log.apply(save('a', { grant: grant - 1, next: 6 }))).toEqual({ kind: 'fenced', at, owner: 'a' });
    expect(log.apply(save('b', { grant, next: 6 }))).toEqual({ kind: 'fenced', at, owner: 'a' });
    expect(log.apply(save('a', { partition: 7 }))).toMatchObject({ kind: 'fenced', owner: undefined });
    expect(log.row(0)!.position!.next).toBe(5);
  });

  test('that is late changes nothing, unless it names what it replaces', () => {
    const { log, grant } = owned();
    log.all(save('a', { grant, next: 5 }), save('a', { grant, next: 4 }));
    expect(log.row(0)!.position!.next).toBe(5);
    log.apply(save('a', { grant, next: 2, ifWas: 5 }));
    expect(log.row(0)!.position!.next).toBe(2);
  });

  test('without a consumer needs a partition without an owner', () => {
    const { log } = owned();
    expect(log.all(save('', { next: 9 }), save('', { partition: 2, next: 9 }))).toEqual(['in-use', 'done']);
    expect(log.apply(save('', { partition: 2, next: 3 }))).toEqual({ kind: 'done' });
    expect(log.row(2)!.position!.next).toBe(3);
  });

  test('with a condition happens once, even when it is sent twice', () => {
    const log = new Log();
    const at = { topicId: TOPIC, partition: 0 };
    expect(log.apply(save('', { next: 1, ifWas: 0 }))).toEqual({ kind: 'moved', at, next: undefined });
    expect(log.all(save('', { next: 4, ifWas: null }), save('', { next: 4, ifWas: null }))).toEqual(['done', 'done']);
    expect(log.apply(save('', { next: 5, ifWas: null }))).toEqual({ kind: 'moved', at, next: 4 });
    expect(log.apply(save('', { next: 4, note: 'other', ifWas: 3 }))).toEqual({ kind: 'moved', at, next: 4 });
  });

  test('changes all positions or none', () => {
    const log = new Log();
    const row = { topicId: TOPIC, term: 0, note: '', grant: 0, ifWas: undefined };
    const rows = [
      { ...row, partition: 0, next: 1 },
      { ...row, partition: 1, next: 1, ifWas: 7 },
    ];
    expect(log.apply({ kind: 'save', group: 'g', consumer: '', rows })).toMatchObject({ kind: 'moved' });
    expect(log.all({ kind: 'save', group: 'g', consumer: '', rows: [] })).toEqual(['done']);
    expect(log.machine.group('g')).toBeUndefined();
  });
});

describe('a lock', () => {
  test('belongs to the first in line, and leaves nothing when it is free', () => {
    const log = new Log();
    log.all(lock('a'), lock('b'), lock('c'), lock('a'));
    expect(log.owners('l')).toEqual(['a']);
    expect(log.row(0, 'l')!.grant).toBe(1);
    log.apply(remove(['b'], 'l'));
    expect(log.owners('l')).toEqual(['a']);
    log.apply(remove(['a'], 'l'));
    expect(log.owners('l')).toEqual(['c']);
    expect(log.row(0, 'l')!.grant).toBe(log.index);
    log.apply(remove(['c'], 'l'));
    expect(log.machine.group('l')).toBeUndefined();
  });

  test('and a group cannot share a name', () => {
    const log = new Log();
    log.all(lock('a'), join('a'));
    const wrong = [join('b', { group: 'l' }), { ...lock('b'), group: 'g' }, save('', {}, 'l')];
    expect(log.all(...wrong)).toEqual(['wrong-kind', 'wrong-kind', 'wrong-kind']);
  });
});

describe('a group', () => {
  test('keeps its positions without consumers, until it is deleted', () => {
    const log = new Log();
    log.apply(join('a'));
    log.assign('a', 'a');
    log.apply(save('a', { grant: log.row(0)!.grant }));
    expect(log.all({ kind: 'delete-group', group: 'g' }, remove(['a']))).toEqual(['in-use', 'done']);
    expect(log.owners()).toEqual(['-']);
    expect(log.all({ kind: 'delete-group', group: 'g' }, { kind: 'delete-group', group: 'g' })).toEqual([
      'done',
      'not-found',
    ]);
    expect(log.machine.size).toEqual({ rows: 0, noteBytes: 0 });
  });

  test('forgets deleted topics, and its consumers see that', () => {
    const log = new Log();
    log.all(join('a'), save('', { partition: 1 }), save('', { topicId: 11 }, 'other'));
    log.assign('a', 'a');
    log.apply({ kind: 'forget-topics', topicIds: [TOPIC, 11] });
    expect(log.owners()).toEqual([]);
    expect(log.group().consumers.get('a')!.changed).toBe(log.index);
    expect(log.machine.group('other')).toBeUndefined();
  });
});

test.each([
  ['with an unknown number', Uint8Array.of(99)],
  ['without its end', encodeCommand(join('a')).subarray(0, 12)],
  ['with more than is known', new Uint8Array([...encodeCommand(join('a')), 0])],
  ['with a condition that is not known', Uint8Array.of(...encodeCommand(save('')).subarray(0, -1), 9)],
  ['without bytes', new Uint8Array(0)],
])('a command %s stops the partition', (_, command) => {
  expect(() => new Coordinator().apply(command, { index: 1, appendTimeMs: 1 })).toThrow(UnsupportedEntry);
});
