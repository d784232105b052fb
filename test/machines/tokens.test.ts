/** Fencing tokens continue at a floor, in every machine that hands them out. */
import { expect, test } from 'vitest';
import {
  Coordinator,
  type CoordinatorCommand,
  encodeCommand,
  LOCK,
  rowOf,
} from '../../src/features/groups/machine/index.ts';
import { encodeQueueCommand, type QueueCommand } from '../../src/features/queues/machine/index.ts';
import { Queues } from '../../src/features/queues/machine/queues.ts';
import { Catalog, type CatalogCommand, type StateMachine, type WithFloor } from '../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from './support/machine-bytes.ts';

const FLOOR = 2 ** 45;
const FIRST_INDEX = 1_000;

type Floor = { readonly tokenFloor?: number };

/** Applies each command to a new machine that starts from the snapshot of the last one. */
class Replica<Machine extends StateMachine> {
  machine: Machine;
  readonly #create: () => Machine;
  #index = FIRST_INDEX;

  constructor(create: () => Machine) {
    this.#create = create;
    this.machine = create();
  }

  apply(command: unknown): void {
    const restored = this.#create();
    restoreMachine(restored, encodeMachine(this.machine));
    restored.apply(command, { index: this.#index++, appendTimeMs: 5 });
    this.machine = restored;
  }
}

/** Each function takes two entries, the second of which grants a token. Nothing is held after the first one. */
const GRANTS: Record<string, () => (floor: Floor) => number> = {
  lock() {
    const replica = new Replica(() => new Coordinator());
    const apply = (command: WithFloor<CoordinatorCommand>): void => replica.apply(encodeCommand(command));
    const owner = { id: 'a', instance: '', startedAtMs: 0, topics: [], sessionMs: 1, revokeMs: 0 };
    return (floor) => {
      apply({ kind: 'remove', group: 'lock', consumers: ['a'] });
      apply({ kind: 'join', group: 'lock', isLock: true, ...owner, ...floor });
      return rowOf(replica.machine.group('lock')!, LOCK)!.grant;
    };
  },
  job() {
    const replica = new Replica(() => new Queues());
    const apply = (command: WithFloor<QueueCommand>): void => replica.apply(encodeQueueCommand(command));
    const worker = 'a1'.repeat(16);
    let isOpen = false;
    return (floor) => {
      apply(isOpen ? { kind: 'lose', queue: 'q', worker } : { kind: 'open', queue: 'q', next: 0 });
      isOpen = true;
      const ranges = [{ first: 0, last: 0, keyHash: 0, after: -1 }];
      apply({ kind: 'take', queue: 'q', worker, perKey: 0, ranges, ...floor });
      return replica.machine.get('q')!.find(0)!.grant;
    };
  },
};

test.each(Object.keys(GRANTS))('the token of a %s continues at the highest floor, and never decreases', (kind) => {
  const grant = GRANTS[kind]!();
  const floors = [{}, { tokenFloor: FLOOR }, {}, { tokenFloor: FLOOR - 50 }, { tokenFloor: FLOOR + 1 }];
  expect(floors.map(grant)).toEqual([FIRST_INDEX + 1, FLOOR, FLOOR + 2, FLOOR + 4, FLOOR + 6]);
  expect(grant({ tokenFloor: FLOOR + 100 })).toBe(FLOOR + 100);
});

test('the catalog stores the highest floor, and nothing before the first one', () => {
  const replica = new Replica(() => new Catalog());
  const apply = (command: CatalogCommand): void => replica.apply(command);
  const stored = (): string => Buffer.from(encodeMachine(replica.machine)).toString();
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  expect(stored()).not.toContain('tokenFloor');
  for (const floor of [700, 600]) apply({ kind: 'raise-tokens', floor });
  expect(stored()).toContain('"tokenFloor":700}');
});
