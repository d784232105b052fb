/**
 * Replicas apply random commands. They and a replica that begins with a snapshot in the middle hold the same bytes, and
 * the state keeps its rules after each entry.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import {
  Coordinator,
  type CoordinatorCommand,
  encodeCommand,
  type PartitionKey,
  rowsOf,
} from '../../../../src/features/groups/machine/index.ts';
import { seededRandom } from '../../../broker/support/sim-env.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { amount, firstSeed } from '../../../support/amount.ts';

const ENTRIES = 300;

class RandomChoices {
  readonly #next: () => number;

  constructor(seed: number) {
    this.#next = seededRandom(seed);
  }

  below(count: number): number {
    return Math.floor(this.#next() * count);
  }

  of<T>(items: readonly T[]): T {
    return items[this.below(items.length)]!;
  }

  some<T>(items: readonly T[]): T[] {
    return items.filter(() => this.below(2) === 0);
  }
}

const IDS = ['a', 'b', 'c', 'd', 'é'];
const TOPICS = [10, 11, 12];

function commandFor({ machine }: { readonly machine: Coordinator }, random: RandomChoices): CoordinatorCommand {
  const group = random.of(['g', 'h', 'l']);
  const known = machine.group(group);
  const rows = known === undefined ? [] : rowsOf(known);
  const consumer = random.of(IDS);
  const key = (): PartitionKey => ({ topicId: random.of(TOPICS), partition: random.below(4) });
  const kinds = [
    'join',
    'join',
    'remove',
    'assign',
    'assign',
    'release',
    'release',
    'save',
    'save',
    'delete',
    'forget',
  ];
  switch (random.of(kinds)) {
    case 'join': {
      const instance = random.of(['', '', 'one', 'two']);
      const isLock = group === 'l' ? random.below(9) > 0 : random.below(9) === 0;
      const startedAtMs = random.below(3);
      const own = {
        id: consumer,
        startedAtMs,
        instance: isLock ? '' : instance,
        topics: isLock ? [] : random.some(TOPICS),
      };
      return { kind: 'join', group, isLock, ...own, sessionMs: 1_000 + random.below(5), revokeMs: random.below(5) };
    }
    case 'remove':
      return { kind: 'remove', group, consumers: random.some(IDS) };
    case 'assign': {
      const consumers = [...(known?.consumers.keys() ?? [])];
      const isReal = consumers.length > 0 && known?.isLock === false;
      const wanted = isReal ? TOPICS.flatMap((topicId) => [0, 1, 2].map((partition) => ({ topicId, partition }))) : [];
      const assigned = random.some(wanted).map((row) => ({ ...row, consumer: random.of(consumers) }));
      return { kind: 'assign', group, epoch: isReal ? known.epoch - Number(random.below(9) === 0) : 0, rows: assigned };
    }
    case 'release': {
      const released = random.some(rows.filter(({ owner }) => owner === consumer));
      const late = { ...key(), grant: random.below(50) };
      // No leader releases a lock by this command.
      return { kind: 'release', group, consumer, rows: known?.isLock === true ? [] : [...released, late] };
    }
    case 'save': {
      const own = random.some(rows.filter(({ owner }) => owner === consumer));
      const free = { ...key(), grant: 0 };
      const saver = random.of([consumer, '']);
      const saved = (saver === '' ? [free] : own).map(({ topicId, partition, grant }) => {
        const ifWas = random.of([undefined, undefined, null, random.below(9)]);
        return { topicId, partition, grant, next: random.below(9), term: 1, note: random.of(['', 'né']), ifWas };
      });
      return { kind: 'save', group, consumer: saver, rows: saved };
    }
    case 'delete':
      return { kind: 'delete-group', group };
    default:
      return { kind: 'forget-topics', topicIds: [random.of(TOPICS)] };
  }
}

/** What must hold after each entry. One comparison for all: thousands would take seconds. */
function brokenRules(machine: Coordinator): string[] {
  const broken: string[] = [];
  const expectThat = (isSo: boolean, rule: string): void => void (isSo || broken.push(rule));
  let rows = 0;
  let noteBytes = 0;
  for (const { name, isLock, consumers, topics } of machine.groups()) {
    const own = [...topics.values()].flatMap((partitions) => [...partitions.values()]);
    rows += consumers.size + own.length;
    expectThat(consumers.size + own.length > 0, `${name} is not empty`);
    for (const { owner, wanted, position } of own) {
      noteBytes += Buffer.byteLength(position?.note ?? '');
      for (const id of [owner, wanted]) expectThat(id === undefined || consumers.has(id), `${name} has consumer ${id}`);
      expectThat(owner !== undefined || wanted === undefined, `${name} gives a free partition at once`);
    }
    const instances = [...consumers.values()].flatMap(({ instance }) => instance || []);
    expectThat(new Set(instances).size === instances.length, `${name} has one consumer an instance`);
    const [first] = consumers.keys();
    expectThat(!isLock || (own.length === 1 && own[0]!.owner === first), `the first in line has ${name}`);
  }
  expectThat(machine.size.rows === rows && machine.size.noteBytes === noteBytes, 'the sizes are right');
  return broken;
}

/** Grants of partitions that got an owner, and did not rise. */
function brokenGrants(machine: Coordinator, grants: Map<string, { owner: string; grant: number }>): string[] {
  const broken: string[] = [];
  for (const group of machine.groups()) {
    for (const { topicId, partition, owner, grant } of rowsOf(group)) {
      const key = `${group.name} ${topicId}/${partition}`;
      const before = grants.get(key);
      if (owner === undefined || (before?.owner === owner && before.grant === grant)) continue;
      if (before !== undefined && grant <= before.grant) broken.push(key);
      grants.set(key, { owner, grant });
    }
  }
  return broken;
}

test.each(Array.from({ length: amount(10, 1_000) }, (_, at) => firstSeed() + at))(
  'replicas hold the same state, seed %i',
  (seed) => {
    const random = new RandomChoices(seed);
    const [first, second, third] = [new Coordinator(), new Coordinator(), new Coordinator()];
    const middle = random.below(ENTRIES);
    const grants = new Map<string, { owner: string; grant: number }>();
    let rowsMost = 0;
    for (let index = 1; index <= ENTRIES; index += 1) {
      const at = { index, appendTimeMs: 1_000 * index };
      for (let left = 1 + random.below(3); left > 0; left -= 1) {
        const bytes = encodeCommand(commandFor({ machine: first }, random));
        for (const replica of index > middle ? [first, second, third] : [first, second]) replica.apply(bytes, at);
      }
      expect([...brokenRules(first), ...brokenGrants(first, grants)]).toEqual([]);
      rowsMost = Math.max(rowsMost, first.size.rows);
      if (index === middle) restoreMachine(third, encodeMachine(first));
    }
    const bytes = encodeMachine(first);
    // In the end all groups may be deleted.
    expect(rowsMost).toBeGreaterThan(0);
    expect(encodeMachine(second)).toEqual(bytes);
    expect(encodeMachine(third)).toEqual(bytes);
    expect(third.size).toEqual(first.size);
  },
);

test('a state of any size is encoded and read in small pieces', () => {
  const machine = new Coordinator();
  const rows = Array.from({ length: 10_000 }, (_, partition) => {
    return { topicId: 10, partition, next: 1, term: 1, note: '', grant: 0, ifWas: undefined };
  });
  machine.apply(encodeCommand({ kind: 'save', group: 'g', consumer: '', rows }), { index: 1, appendTimeMs: 1 });
  const encoding = machine.freeze().encode();
  let pieces = 1;
  let piece = encoding.next();
  for (; piece.done !== true; piece = encoding.next()) pieces += 1;
  expect(pieces).toBe(11);
  const decoding = new Coordinator().decode(piece.value);
  for (pieces = 1; decoding.next().done !== true;) pieces += 1;
  // Read, then put in their places.
  expect(pieces).toBe(21);
});
